// Tests recipe handles, which are movable and release their resource on destruction, and task
// handlers.

#include "expect.hpp"
#include <thread>
#include <type_traits>

static void test_locks(pinfold::Client& client, pinfold::Client& other) {
    {
        pinfold::Hold hold = client.lock("/lock").acquire("me");
        EXPECT(hold.holds() && hold.token > 0);
        EXPECT(!other.lock("/lock").try_acquire());
        EXPECT(!other.lock("/lock").try_acquire(10ms, "other"));
        EXPECT(other.lock("/lock").participants().at(0).data == "me");
        pinfold::Hold moved = std::move(hold);
        EXPECT(moved.holds() && !hold.holds());
        hold = std::move(moved);
        EXPECT(!other.lock("/lock").try_acquire());
    }
    // Leaving the scope released the lock.
    const pinfold::Hold next = other.within(30s).lock("/lock").acquire();
    EXPECT(next.holds());
    EXPECT_ERROR(PINFOLD_ERR_TIMEOUT, "", client.within(10ms).lock("/lock").acquire());
    next.release();
    EXPECT(!next.holds() && client.lock("/lock").try_acquire(30s));

    const auto reading = client.read_write_lock("/rw").acquire(pinfold::LockMode::read);
    EXPECT(other.read_write_lock("/rw").try_acquire(pinfold::LockMode::read));
    EXPECT(!other.read_write_lock("/rw").try_acquire(pinfold::LockMode::write));
}

static void test_data_recipes(pinfold::Client& client, pinfold::Client& other) {
    client.counter("/counter").add(3);
    EXPECT(other.counter("/counter").get() == 3);
    client.queue("/items").put("a", 5);
    EXPECT(other.queue("/items").peek()->data == "a" && other.queue("/items").take().priority == 5);
    EXPECT(!other.queue("/items").try_take() && !other.queue("/items").peek());
    const pinfold::Membership member = client.group("/group").join("m", "data", 2);
    EXPECT(other.group("/group").members().at(0).capacity == 2);
    client.tree("/tree/a/b").ensure();
    client.tree("/tree").copy("/copy");
    client.tree("/tree").remove();
    EXPECT(client.exists("/copy/a/b") && !client.exists("/tree"));
    const pinfold::Cache cache = client.cache("/copy", -1, true);
    while (cache.next().kind != pinfold::RecipeEventKind::initialized) {}
    EXPECT(!cache.try_next() && cache.get("/copy/a") && !cache.get("/none"));
    EXPECT(!client.election("/nobody").leader());
}

static void test_task_handlers(pinfold::Client& client, pinfold::Client& other) {
    std::promise<void> elected;
    const pinfold::Master master =
        client.master("/app", "m", 2, pinfold::AssignmentStrategy::least_loaded, 0ms, 0ms,
                      [&](const pinfold::RecipeEvent& event) {
                          if (event.kind == pinfold::RecipeEventKind::master_elected) elected.set_value();
                      });
    wait_for_value(elected.get_future());
    const pinfold::Worker worker = other.work("/app", [](const pinfold::Task& task) {
        if (task.payload == "bad") throw std::runtime_error("invalid payload");
        return task.payload + " done by attempt " + std::to_string(task.attempt);
    });
    pinfold::SubmitOptions options;
    options.priority = 5;
    options.initial_backoff = 1ms;
    options.needs = {};
    options.metadata = {{"request", "r-17"}};
    const auto queue = client.within(30s).task_queue("/app");
    const std::string good = queue.submit("good", options), bad = queue.submit("bad", options);
    EXPECT(queue.result(good).result == "good done by attempt 1");
    EXPECT_ERROR(PINFOLD_ERR_TASK_FAILED, "invalid payload", queue.result(bad));
    EXPECT(queue.nothrow().result(bad).error().cause() == "failed");
    const auto dead = queue.dead_letters();
    EXPECT(dead.size() == 1 && dead[0].task == bad && dead[0].attempt == 2 && dead[0].ended > 0ms);
    EXPECT(!queue.status("t-0000099999") && queue.status(good)->state == "done");
    EXPECT(queue.counts().done == 1 && queue.counts().master == "m");
    EXPECT_ERROR(PINFOLD_ERR_INVALID_ARGUMENT, "listener", client.worker("/app", "w", {}));
}

// Checks that a worker's report compiles with a token after the given arguments, and only with one.
#define EXPECT_NEEDS_TOKEN(method, ...)                                                       \
    do {                                                                                      \
        const auto report = [](const auto& worker, auto... token)                             \
            -> decltype(worker.method(__VA_ARGS__, token...)) {};                             \
        static_assert(std::is_invocable_v<decltype(report), pinfold::Worker, std::int64_t>);  \
        static_assert(!std::is_invocable_v<decltype(report), pinfold::Worker>);               \
    } while (false)

static void test_reports_need_a_token() {
    EXPECT_NEEDS_TOKEN(complete, "t-1", "result");
    EXPECT_NEEDS_TOKEN(fail, "t-1", "reason");
    EXPECT_NEEDS_TOKEN(retry, "t-1", 1s, "reason", "trace");
    EXPECT_NEEDS_TOKEN(release, "t-1");
    EXPECT_NEEDS_TOKEN(progress, "t-1", "half");
}

static void test_unsettled_claims(pinfold::Client& client) {
    pinfold::SubmitOptions options;
    options.max_attempts = 1;
    const auto queue = client.within(30s).task_queue("/claims");
    const std::string task = queue.submit("", options);
    EXPECT(queue.claim("w").attempt == 1);
    try {
        const pinfold::Claim claim = queue.claim("w");
        EXPECT(claim.attempt == 1);
        throw 7;
    } catch (int) {
    }
    EXPECT_ERROR(PINFOLD_ERR_TASK_FAILED, "exception", queue.result(task));
}

static void test_worker_waits_for_its_handler(pinfold::Client& client) {
    const pinfold::Master master = client.master("/slow", "m");
    client.task_queue("/slow").submit("");
    std::promise<void> started;
    bool has_returned = false;
    {
        const pinfold::Worker worker = client.work("/slow", [&](const pinfold::Task&) {
            started.set_value();
            std::this_thread::sleep_for(200ms);
            has_returned = true;
        });
        wait_for_value(started.get_future());
    }
    EXPECT(has_returned);
}

static void test_destroyed_worker_finishes_its_task_and_starts_no_other(pinfold::Client& client) {
    const pinfold::Master master = client.master("/leaving", "m");
    const auto queue = client.task_queue("/leaving");
    const std::string first = queue.submit("first");
    const std::string second = queue.submit("second");

    std::promise<void> started;
    {
        pinfold::Worker moved = client.work("/leaving", [&](const pinfold::Task& task) {
            started.set_value();
            // No event marks the start of the destructor.
            std::this_thread::sleep_for(500ms);
            return task.payload + " by the old worker";
        });
        const pinfold::Worker worker = std::move(moved);
        wait_for_value(started.get_future());
    }

    const pinfold::Worker successor = client.work(
        "/leaving", [](const pinfold::Task& task) { return task.payload + " by the new worker"; });
    EXPECT(queue.result(first).result == "first by the old worker");
    EXPECT(queue.result(second).result == "second by the new worker");
}

static void test_exception_during_the_grace_period_counts_as_a_stop(pinfold::Client& client) {
    const pinfold::Master master = client.master("/obeying", "m");
    const auto queue = client.task_queue("/obeying");
    const auto interrupt = [&](std::uint32_t max_attempts) {
        pinfold::SubmitOptions options;
        options.max_attempts = max_attempts;
        const std::string id = queue.submit("job", options);
        std::promise<void> started;
        const pinfold::Worker worker = client.work("/obeying", [&](const pinfold::Task&) {
            started.set_value();
            // No event marks the start of the destructor.
            std::this_thread::sleep_for(500ms);
            throw std::runtime_error("shutting down");
        });
        wait_for_value(started.get_future());
        return id;
    };
    const std::string single = interrupt(1);
    const std::string other = interrupt(2);

    const pinfold::Worker successor = client.work(
        "/obeying", [](const pinfold::Task& task) { return std::to_string(task.attempt); });
    EXPECT(queue.result(other).result == "1");
    EXPECT(!queue.nothrow().result(single));
}

static void test_schedules(pinfold::Client& client) {
    const auto schedules = client.schedules("/timed");
    schedules.add("hourly", "", {}, {}, 1h);
    EXPECT(schedules.list().size() == 1 && !schedules.run("hourly").empty());
}

static void test_run(pinfold::Client& client, pinfold::Client& other) {
    const auto election = client.election("/run");
    int terms = 0;
    EXPECT_ERROR(PINFOLD_ERR_NO_NODE, "/missing", election.run([&](const pinfold::Term& term) {
        if (++terms == 1) other.remove(term.path);
        term.write(pinfold::Multi().set("/missing", ""));
    }));
    EXPECT(terms == 2 && !election.leader());
    try {
        election.run([&](const pinfold::Term& term) {
            EXPECT(election.is_leader());
            election.stop();
            term.wait_lost();
            EXPECT(!term.holds() && election.leader()->data == "me");
            throw 7;
        }, {"me"});
        EXPECT(false);
    } catch (int thrown) {
        EXPECT(thrown == 7 && !election.leader());
    }
    const auto remove = [&](const auto&) { return client.nothrow().remove("/missing"); };
    EXPECT(election.nothrow().run(remove).status() == PINFOLD_ERR_NO_NODE);
}

static void test_state_watches(pinfold::Client& client) {
    std::promise<void> absent;
    std::promise<std::string> data, child;
    const auto of_data = client.watch_data("/state", [&](const std::optional<pinfold::Data>& node) {
        if (node) return data.set_value(*node->data);
        absent.set_value();
        throw std::runtime_error("expected by the test");
    });
    const auto of_names = client.watch_children("/state", [&](const auto& names) {
        if (!names.empty()) child.set_value(names[0]);
    });
    wait_for_value(absent.get_future());
    client.create("/state", "on");
    client.create("/state/a");
    EXPECT(wait_for_value(data.get_future()) == "on" && wait_for_value(child.get_future()) == "a");
    of_data.close();
    of_names.close();
    client.set_acl("/state", {{PINFOLD_PERM_WRITE, "world", "anyone"}});
    EXPECT_ERROR(PINFOLD_ERR_NO_AUTH, "/state", client.watch_data("/state", [](const auto&) {}));
}

int main() {
    alarm(120);
    pinfold::Server server;
    pinfold::Client client(server.address()), other(server.address());
    test_locks(client, other);
    test_data_recipes(client, other);
    test_task_handlers(client, other);
    test_reports_need_a_token();
    test_unsettled_claims(client);
    test_worker_waits_for_its_handler(client);
    test_destroyed_worker_finishes_its_task_and_starts_no_other(client);
    test_exception_during_the_grace_period_counts_as_a_stop(client);
    test_schedules(client);
    test_run(client, other);
    test_state_watches(client);
}
