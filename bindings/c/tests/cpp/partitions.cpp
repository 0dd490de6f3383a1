// Tests the run of partitions: how it ends an ownership, and how errors and exceptions end it.

#include "expect.hpp"

#include <csignal>

using pinfold::Multi;
using pinfold::Term;

namespace {

const std::vector<std::string> ITEMS{"a", "b", "c", "d", "e", "f"};

void wait_until(const std::atomic<int>& count, int expected) {
    for (int ms = 0; ms < 30000 && count != expected; ms++) usleep(1000);
    EXPECT(count == expected);
}

void forbidden(const std::string&, const Term&) { EXPECT(!"the work must not be called"); }

void revoked_work_writes_while_callbacks_are_blocked(pinfold::Client& one, pinfold::Client& two) {
    std::promise<void> unblock;
    const auto unblocked = unblock.get_future().share();
    one.async([unblocked](pinfold::Result<pinfold::Data>) { unblocked.wait(); }).get("/");

    const auto start = [](pinfold::Client& client, unsigned capacity, std::atomic<int>& owned) {
        const auto work = [&owned](const std::string&, const Term& term) {
            owned++;
            EXPECT(term.wait_lost(30s) && !term.holds());
            EXPECT(term.write(Multi().set("/status", "").check(term.path)).size() == 2);
            owned--;
        };
        return std::async(std::launch::async, [&client, capacity, work] {
            client.partitions("/even").run(std::to_string(capacity), ITEMS, work, {capacity, true});
        });
    };
    std::atomic<int> of_one{0}, of_two{0};
    auto first = start(one, 1, of_one);
    wait_until(of_one, 6);
    auto second = start(two, 5, of_two);
    wait_until(of_two, 5);
    EXPECT(of_one == 1);

    one.partitions("/even").stop();
    wait_for_value(std::move(first));
    wait_until(of_two, 6);
    two.partitions("/even").stop();
    wait_for_value(std::move(second));
    EXPECT(of_one == 0 && of_two == 0);
    unblock.set_value();
}

void item_is_claimed_again_until_a_signal(pinfold::Server& server, pinfold::Client& client) {
    std::atomic<int> calls{0};
    const auto work = [&](const std::string&, const Term& term) {
        if (++calls == 1) return;
        if (calls == 2) server.expire_session(client.session_id());
        else std::raise(SIGTERM);
        term.wait_lost();
        term.write(Multi().set("/status", std::to_string(calls)));
    };
    pinfold::MemberOptions options;
    options.stop_on_signals = true;
    client.partitions("/again").run("one", {"a"}, work, options);
    EXPECT(calls == 3 && client.get("/status").data == "3");
}

void watch_reports_the_owner_and_its_data(pinfold::Client& client, pinfold::Client& router) {
    std::atomic<int> listed{-1};
    std::atomic<std::int64_t> token{0};
    pinfold::MemberOptions options;
    options.data = std::string("host\0port", 9);
    const auto route = [&](const std::map<std::string, pinfold::Owner>& owners) {
        for (const auto& [item, owner] : owners) {
            EXPECT(item == "a" && owner.id == "one" && owner.data == options.data);
            token = owner.token;
        }
        listed = static_cast<int>(owners.size());
    };
    const auto watch = router.watch_owners("/routed", route, {}, true);
    EXPECT(listed == 0);

    const auto work = [&](const std::string&, const Term& term) {
        wait_until(listed, 1);
        EXPECT(token == term.token);
        client.tree("/settings/routed").put("yes");
        client.partitions("/routed").stop();
    };
    client.partitions("/routed").run("one", {"a"}, work, options);
    wait_until(listed, 0);
    watch.close();
    EXPECT(client.get("/settings/routed").data == "yes");
}

// Runs two items. The work of "b" calls `first`, and that of "a" calls `second` after the stop.
template <class First, class Second>
void fail_in_turn(pinfold::Client& client, First first, Second second) {
    std::atomic<int> waiting{0};
    const auto work = [&](const std::string& item, const Term& term) {
        if (item == "b") {
            wait_until(waiting, 1);
            return first(term);
        }
        waiting++;
        term.wait_lost();
        second(term);
    };
    client.partitions("/failing").run("one", {"a", "b"}, work);
}

void first_failure_is_thrown(pinfold::Client& client) {
    const auto write_to = [](const char* path) {
        return [path](const Term& term) { term.write(Multi().check("/").set(path, "")); };
    };
    const auto throw_number = [](int number) { return [number](const Term&) { throw number; }; };

    try {
        fail_in_turn(client, write_to("/first"), write_to("/second"));
        EXPECT(!"the run must fail");
    } catch (const pinfold::Error& error) {
        EXPECT(std::strstr(error.what(), "NO_NODE: the work for the item \"b\"") != nullptr);
        EXPECT(error.path() == "/first" && error.op_index() == 1);
    }
    EXPECT_ERROR(PINFOLD_ERR_NO_NODE, "\"b\"",
                 fail_in_turn(client, write_to("/first"), throw_number(2)));

    try {
        fail_in_turn(client, throw_number(1), throw_number(2));
        EXPECT(!"the run must fail");
    } catch (int number) {
        EXPECT(number == 1 && client.get_children("/failing/members").names.empty());
    }
}

void returned_error_keeps_its_message(pinfold::Client& client) {
    const auto work = [](const std::string&, const pinfold::nothrow::Term&) {
        return pinfold::Result<void>(pinfold::Error(7, "no space"));
    };
    const auto result = client.nothrow().partitions("/returned").run("one", {"a"}, work);
    EXPECT(result.status() == 7);
    EXPECT(std::strstr(result.error().what(), "\"a\" failed: no space") != nullptr);
}

void earlier_stop_or_bad_input_joins_nothing(pinfold::Client& client) {
    const auto partitions = client.partitions("/unused");
    const pinfold_status_t invalid = PINFOLD_ERR_INVALID_ARGUMENT;
    EXPECT_ERROR(invalid, "a/b", partitions.run("one", {"a/b"}, forbidden));
    EXPECT_ERROR(invalid, "o/ne", partitions.run("o/ne", ITEMS, forbidden));
    EXPECT_ERROR(invalid, "capacity", partitions.run("one", ITEMS, forbidden, {0}));
    partitions.stop();
    partitions.run("one", ITEMS, forbidden);
    EXPECT(!client.exists("/unused"));
}

void guide_stores_the_step_that_a_signal_interrupts(pinfold::Client& client) {
    const std::string name = "one";
    const std::vector<std::string> items{"a"};
    int steps = 0;
    const auto process = [&](const std::string&) {
        if (++steps == 3) std::raise(SIGTERM);
        usleep(50000);
        return std::to_string(steps);
    };

    // [readme
    const auto work = [&](const std::string& item, const pinfold::Term& term) {
        const std::string path = "/offsets/" + item;
        client.tree(path).ensure();
        while (term.holds()) term.write(pinfold::Multi().set(path, process(item)));
    };
    pinfold::MemberOptions options;
    options.even = true;
    options.stop_on_signals = true;
    client.partitions("/shards").run(name, items, work, options);
    // readme]
    EXPECT(steps >= 3 && client.get("/offsets/a").data == std::to_string(steps));
}

}  // namespace

int main() {
    alarm(120);
    pinfold::Server server;
    pinfold::ClientOptions options;
    options.hosts = server.address();
    options.renew_session = true;
    pinfold::Client client(options), rival(options);
    client.create("/status", "");

    revoked_work_writes_while_callbacks_are_blocked(client, rival);
    item_is_claimed_again_until_a_signal(server, client);
    watch_reports_the_owner_and_its_data(client, rival);
    first_failure_is_thrown(client);
    returned_error_keeps_its_message(client);
    earlier_stop_or_bad_input_joins_nothing(client);
    guide_stores_the_step_that_a_signal_interrupts(client);
}
