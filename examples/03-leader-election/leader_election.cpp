// Runs an election with two candidates. B becomes the leader when A resigns.

#include <iostream>
#include <optional>
#include <pinfold.hpp>

int main(int argc, char** argv) {
    std::optional<pinfold::Server> server;
    if (argc < 2) server.emplace();
    pinfold::ClientOptions options;
    options.hosts = argc < 2 ? server->address() : argv[1];
    options.renew_session = true;
    pinfold::Client a(options), b(options);

    // Returning while the term is held resigns and ends the run. A service would instead loop while
    // `term.holds()`.
    std::int64_t token = 0;
    a.election("/election").run([&](const pinfold::Term& term) {
        token = term.token;
        std::cout << "A leads\nleader is " << b.election("/election").leader().value().data << '\n';
    }, {"A"});
    std::cout << "A resigned\n";

    // A storage system can use the fencing token to block a former leader. It rejects any write
    // whose token is lower than the highest token it has seen.
    b.election("/election").run([&](const pinfold::Term& term) {
        std::cout << "B leads\ntoken grew: " << std::boolalpha << (term.token > token) << '\n';
    }, {"B"});
    std::cout << "done\n";
}
