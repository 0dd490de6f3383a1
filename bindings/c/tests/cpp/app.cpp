// Tests the App: the conversion of arguments and results, and exceptions as failures.

#include "expect.hpp"
#include <future>
#include <thread>

using pinfold::Json;

static void define_tasks(pinfold::App& app) {
    app.task("add", [](std::int64_t x, std::uint8_t y) { return x + y; });
    app.task("join", [](const std::vector<std::string>& words, std::optional<std::string> between) {
        return words.at(0) + between.value_or(" ") + words.at(1);
    });
    app.task("swap", [](Json pair) {
        return Json().set("/a", pair.get<Json>("/b")).set("/b", pair.get<std::vector<bool>>("/a"));
    });
    app.task("describe", [](pinfold::Attempt& attempt) {
        attempt.report(0.5);
        EXPECT(attempt.token() > 0 && !attempt.metadata("none"));
        EXPECT(!attempt.is_cancelled() && !attempt.wait_cancelled(1ms));
        if (attempt.number() < attempt.max_attempts()) throw pinfold::Retry(0ms);
        return attempt.job_id() + *attempt.metadata("a/b");
    });
    app.task("delegate", [&app] { return app.submit("add", 1, 2).output(); });
    app.task("divide", [](double x) { return x / x; });
    app.task("throw", [](int kind) {
        if (kind == 0) throw pinfold::Fatal("for good");
        if (kind == 1) throw std::runtime_error("caf\xe9");
        throw kind;
    });
#ifdef __linux__  // Elsewhere, the library cannot catch an exception from a plain C handler.
    const auto raw = [](void*, pinfold_attempt_t*) -> pinfold_status_t { throw 1; };
    EXPECT(pinfold_app_task(app.native_handle(), "raw", raw, nullptr) == PINFOLD_OK);
#endif
}

static void test_values(const pinfold::App& app) {
    EXPECT(app.submit("add", 1, 2).result<int>(30s) == 3);
    const std::vector<std::string> words{"a", "b"};
    EXPECT(app.submit("join", words).result<std::string>() == "a b");
    EXPECT(app.submit("join", words, "-").result<std::string>() == "a-b");
    const Json pair = Json::parse(R"({"a": [true], "b": {"c": null}})");
    EXPECT(app.submit("swap", pair).result().dump() == R"({"a":{"c":null},"b":[true]})");

    const pinfold::Job word = app.submit("join", words), three = app.submit("delegate");
    const std::vector<pinfold::Output> outputs{word.output(), word.output()};
    EXPECT(app.submit("join", outputs, std::nullopt).result<std::string>() == "a b a b");
    EXPECT(app.job(app.submit("add", three.output(), 4).id()).result<int>() == 7);
    EXPECT(!three.cancel());

    pinfold::SubmitOptions options;
    options.metadata = {{"a/b", "!"}};
    const pinfold::Job job = app.submit_with(options, "describe");
    EXPECT(job.result<std::string>() == job.id() + "!" && job.info().get<int>("/attempts") == 3);
}

static void expect_failure(const pinfold::Job& job, int attempts, const char* fragment) {
    EXPECT_ERROR(PINFOLD_ERR_TASK_FAILED, fragment, job.result<void>(30s));
    EXPECT(job.info().get<int>("/attempts") == attempts);
}

static void test_failures(const pinfold::App& app) {
    expect_failure(app.submit("add", 1, 256), 1, "256 at \"/1\" is out of range");
    expect_failure(app.submit("add", "1", 2), 1, "expected a 64-bit integer");
    expect_failure(app.submit("add", 1), 1, "no value at \"/1\"");
    expect_failure(app.submit("add", 1, 2, 3), 1, "too many arguments");
    expect_failure(app.submit("divide", 0), 1, "invalid result");
    pinfold::SubmitOptions options;
    options.initial_backoff = 1ms;
    expect_failure(app.submit_with(options, "throw", 0), 1, "for good");
    expect_failure(app.submit_with(options, "throw", 1), 3, "caf\xef\xbf\xbd");
    expect_failure(app.submit_with(options, "throw", 2), 3, "not derived from std::exception");
#ifdef __linux__
    expect_failure(app.submit_with(options, "raw"), 3, "uncaught exception");
#endif
    EXPECT_ERROR(PINFOLD_ERR_INVALID_ARGUMENT, "out of range", app.submit("add", UINT64_MAX, 1));
}

static void test_provide(const pinfold::App& app, const std::string& hosts) {
    pinfold::Client client(hosts);
    pinfold::SubmitOptions options;
    options.needs = {"s1"};
    auto run = std::async(std::launch::async, [&] {
        client.partitions("/shards").run("a", std::vector<std::string>{"s1"},
                                         [&](const std::string& shard, const pinfold::Term& term) {
                                             app.provide(shard, term);
                                         });
    });
    EXPECT(app.submit_with(options, "add", 1, 2).result<int>(30s) == 3);
    client.partitions("/shards").stop();
    run.get();

    const auto hold = client.lock("/lock").acquire();
    EXPECT_ERROR(PINFOLD_ERR_INVALID_ARGUMENT, "reserved", app.provide("add()", hold));
    auto providing = std::async(std::launch::async, [&] { app.provide("s1", hold); });
    EXPECT(app.submit_with(options, "add", 3, 4).result<int>(30s) == 7);
    hold.release();
    providing.get();
    app.provide("s1", hold);  // The end of a hold is no error.
    EXPECT(pinfold_app_provide(app.native_handle(), "s1", client.native_handle(), 0) ==
           PINFOLD_ERR_INVALID_HANDLE);
}

int main() {
    alarm(120);
    pinfold::Server server;
    pinfold::AppOptions options;
    options.client.hosts = server.address();
    options.leave_signals = true;
    pinfold::App app("/app", options);
    define_tasks(app);
    std::thread worker([&app] { app.work(4); });
    test_values(app);
    test_failures(app);
    test_provide(app, server.address());
    app.stop();
    worker.join();
}
