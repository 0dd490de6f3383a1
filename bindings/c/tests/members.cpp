// Calls the member templates of pinfold.hpp. The test appends an explicit instantiation of each
// class, which covers all other members, and compiles the result with gcc and clang.

#include <pinfold.hpp>

// A callback that accepts any result or event.
struct Ignore {
    template <class... Args>
    void operator()(const Args&...) const {}
};

template class pinfold::Result<int>;
template class pinfold::Result<std::string>;

template <class Client>
void call_member_templates(const Client& client) {
    const std::vector<std::string> texts;
    (void)client.async(Ignore()).get("/a", Ignore());
    (void)client.work("/a", [](const pinfold::Task&) {}, "id", texts);
    (void)client.work("/a", [](const pinfold::Task& task) { return task.payload; });
    (void)client.worker("/a", "id", Ignore());
    (void)client.watch_data("/a", Ignore(), Ignore());
    (void)client.watch_children("/a", Ignore());
    (void)client.watch_owners("/a", Ignore());
    (void)client.election("/a").run(Ignore());
    (void)client.election("/a").run([](const auto&) { return pinfold::Result<void>(); });
    (void)client.set("/a", std::vector<char>());
    (void)client.task_queue("/a").submit_many(texts);
}

void call_app() {
    using Values = std::vector<std::optional<float>>;
    pinfold::App app("/a");
    app.task("a", [](bool, unsigned, const Values& values, std::string&&) { return values; });
    app.task("b", [](pinfold::Attempt& attempt, pinfold::Json json) { attempt.report(json); });
    app.task("c", [&](const pinfold::Attempt&) { return app.submit("b", "text").output(); });
    app.submit("a", true, std::size_t{1}, Values(), std::string()).result<Values>();
    app.submit("c").result<void>();
}

void call_all() {
    call_member_templates(pinfold::Client(pinfold::Server().address()));
    call_member_templates(pinfold::Client(pinfold::ClientOptions()));
    call_member_templates(pinfold::nothrow::Client());
    (void)pinfold::listen_to_log(pinfold::LogLevel::info, Ignore());
}

