// Runs a task queue without a master. A worker claims each task and commits its result exactly
// once.

#include <cctype>
#include <iostream>
#include <optional>
#include <pinfold.hpp>
#include <stdexcept>
#include <vector>

static std::string to_upper(std::string text) {
    for (char& letter : text) letter = static_cast<char>(std::toupper(static_cast<unsigned char>(letter)));
    return text;
}

int main(int argc, char** argv) {
    std::optional<pinfold::Server> server;
    if (argc < 2) server.emplace();
    pinfold::Client client(argc < 2 ? server->address() : argv[1]);
    const auto queue = client.task_queue("/queue");

    const std::vector<std::string> payloads = {"one", "two", "three"};
    const std::vector<std::string> tasks = queue.submit_many(payloads);
    std::cout << "submitted " << tasks.size() << '\n';

    for (std::size_t i = 0; i < tasks.size(); i++) {
        // If an exception is thrown before the task is completed, the claim's destructor returns
        // the task to the queue.
        const pinfold::Claim claim = queue.claim("worker");
        if (!claim.holds()) throw std::runtime_error("the claim was lost");
        std::cout << "claimed " << claim.payload << '\n';
        claim.complete(to_upper(claim.payload));
    }

    for (std::size_t i = 0; i < tasks.size(); i++)
        std::cout << "result " << payloads[i] << " = " << queue.result(tasks[i]).result << '\n';
    const pinfold::QueueCounts counts = queue.counts();
    std::cout << "counts: waiting " << counts.waiting << ", assigned " << counts.assigned << ", done "
              << counts.done << '\n';
    // The queue keeps each result until a client deletes it. A master can delete old results
    // automatically, but this example runs no master.
    queue.forget_results(std::chrono::hours(1));
    std::cout << "done\n";
}
