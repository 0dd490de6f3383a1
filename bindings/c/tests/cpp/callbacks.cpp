// Tests function objects as callbacks, including callbacks that throw.

#include "expect.hpp"
#include <atomic>

// Counts its live instances, so that a test can tell when a callback has been destroyed.
struct Counted {
    explicit Counted(std::atomic<int>& count) : count_(&count) { ++*count_; }
    Counted(Counted&& other) noexcept : count_(std::exchange(other.count_, nullptr)) {}
    ~Counted() {
        if (count_ != nullptr) --*count_;
    }
    std::atomic<int>* count_;
};

static void test_reply_callbacks(pinfold::Client& client) {
    std::promise<std::string> promise;
    auto got = promise.get_future();
    // A callback can be move-only.
    client.async([promise = std::move(promise)](pinfold::Result<pinfold::Data> data) mutable {
        promise.set_value(data->data.value_or("null"));
    }).get("/a");
    EXPECT(wait_for_value(std::move(got)) == "one");

    std::promise<pinfold_status_t> failed;
    client.async([&](const pinfold::Result<pinfold::Data>& data) { failed.set_value(data.status()); })
        .get("/none");
    EXPECT(wait_for_value(failed.get_future()) == PINFOLD_ERR_NO_NODE);
    EXPECT_ERROR(PINFOLD_ERR_INVALID_ARGUMENT, "NULL",
                 client.async([](const pinfold::Result<void>&) {}).remove(nullptr));

    // A pending recipe operation can be cancelled.
    const pinfold::Hold hold = client.lock("/lock").acquire();
    std::promise<pinfold_status_t> cancelled;
    const pinfold::Ticket ticket = client.async([&](const pinfold::Result<pinfold::Hold>& other) {
        cancelled.set_value(other.status());
    }).lock("/lock").acquire();
    client.cancel(ticket);
    EXPECT(wait_for_value(cancelled.get_future()) == PINFOLD_ERR_CANCELLED);
}

static void test_watch_callbacks(pinfold::Client& client) {
    std::promise<pinfold::WatchEvent> once;
    client.get("/a", [&](const pinfold::WatchEvent& event) { once.set_value(event); });
    std::atomic<int> alive{0}, events{0};
    {
        const pinfold::Watch watch =
            client.add_watch("/a", [&events, tracker = Counted(alive)](const pinfold::WatchEvent&) {
                ++events;
            });
        client.set("/a", "two");
        const auto event = wait_for_value(once.get_future());
        EXPECT(event.path == "/a" && event.kind == pinfold::EventKind::data_changed);
        EXPECT(alive == 1);
    }
    EXPECT(events == 1 && alive == 0);
}

// Tests exceptions from both C++ callbacks and plain C callbacks.
static void test_throwing_callbacks(const std::string& hosts, pinfold::Client& client) {
    std::promise<std::string> logged;
    EXPECT(pinfold::listen_to_log(pinfold::LogLevel::error,
                                  [&](pinfold::LogLevel, const std::string&, const std::string& text) {
                                      logged.set_value(text);
                                  }));
    client.async([](const pinfold::Result<pinfold::Data>&) { throw std::runtime_error("one"); })
        .get("/a");
    EXPECT(wait_for_value(logged.get_future()).find("a callback failed: one") != std::string::npos);

    pinfold::ClientOptions options;
    options.hosts = hosts;
    options.polled = true;
    pinfold::Client polled(options);
    int completed = 0;
    std::atomic<int> alive{0};
#ifdef __linux__  // Elsewhere, the library cannot catch an exception from a plain C callback.
    const auto raw = [](void*, const pinfold_reply_t*) { throw std::runtime_error("from a C callback"); };
    EXPECT(pinfold_client_get_async(polled.native_handle(), "/a", nullptr, raw, nullptr, nullptr) ==
           PINFOLD_OK);
#endif
    polled.async([tracker = Counted(alive)](const pinfold::Result<pinfold::Data>&) { throw 4711; })
        .get("/a");
    polled.async([&](const pinfold::Result<pinfold::Data>&) { completed++; }).get("/a");
    int failures = 0;
    while (completed == 0) {
        try {
            polled.poll();
        } catch (const pinfold::Error& error) {
            EXPECT(error.status() == PINFOLD_ERR_INVALID_CALLBACK);
            failures++;
        }
    }
    EXPECT(failures > 0 && alive == 0 && std::uncaught_exceptions() == 0);
    EXPECT(pinfold_callback_failed("outside") == PINFOLD_ERR_INVALID_STATE);
}

int main() {
    alarm(120);
    pinfold::Server server;
    pinfold::Client client(server.address());
    client.create("/a", "one");
    test_reply_callbacks(client);
    test_watch_callbacks(client);
    test_throwing_callbacks(server.address(), client);
}
