// Tests listeners that fall behind the events of a partitioner or an election's observer.

#include "expect.hpp"
#include <thread>

using pinfold::RecipeEvent;
using Kind = pinfold::RecipeEventKind;

static void test_calls_of_a_lost_partition(pinfold::Client& client) {
    std::promise<std::int64_t> gained, regained;
    std::promise<void> resume;
    int gains = 0;
    const auto listener = [&](const RecipeEvent& event) {
        if (event.kind == Kind::partition_lost) wait_for_value(resume.get_future());
        if (event.kind == Kind::partition_gained)
            (++gains == 1 ? gained : regained).set_value(event.token);
    };
    const auto shards = client.partitioner("/shards", "me", {"a"}, 1, listener);
    const auto held_token = [&] {
        const auto held = shards.held();
        return held.empty() ? 0 : held[0].token;
    };
    const std::int64_t first = wait_for_value(gained.get_future());
    client.remove("/shards/claims/a");
    while (held_token() <= first) std::this_thread::sleep_for(10ms);
    const std::int64_t second = held_token();

    const auto write = [&] { shards.write("a", pinfold::Multi().set("/shards", "")); };
    EXPECT_ERROR(PINFOLD_ERR_CLAIM_LOST, "", write());
    shards.release("a");
    EXPECT(held_token() == second);

    resume.set_value();
    EXPECT(wait_for_value(regained.get_future()) == second);
    write();
}

static void test_observer_skips_to_the_latest_leader(pinfold::Client& client) {
    std::promise<void> called, resume;
    std::promise<int> calls_until_last;
    int calls = 0;
    const auto election = client.election("/election");
    const auto observer = election.observe([&](const RecipeEvent& event) {
        if (++calls == 1) {
            called.set_value();
            wait_for_value(resume.get_future());
        }
        if (event.payload == "last") calls_until_last.set_value(calls);
    });
    wait_for_value(called.get_future());
    for (int count = 0; count < 10; count++) {
        const auto term = election.campaign();
        (void)election.leader();
        term.resign();
    }
    const auto last = election.campaign("last");

    resume.set_value();
    // The observer may still have been reading the last changes.
    EXPECT(wait_for_value(calls_until_last.get_future()) <= 4);
}

int main() {
    alarm(120);
    pinfold::Server server;
    pinfold::Client client(server.address());
    test_calls_of_a_lost_partition(client);
    test_observer_skips_to_the_latest_leader(client);
}
