// Consumes three partitions. The second consumer continues from the first one's checkpoints.

#include <atomic>
#include <iostream>
#include <mutex>
#include <optional>
#include <pinfold.hpp>
#include <set>

// Processes each partition up to the offset `end`.
static void consume(pinfold::Client& client, const std::string& id, int end) {
    const std::vector<std::string> items{"p0", "p1", "p2"};
    const auto partitions = client.partitions("/consumers");
    std::atomic<int> processed{0};
    std::mutex mutex;
    std::set<std::string> finished;

    const auto work = [&](const std::string& item, const pinfold::Term& term) {
        const std::string path = "/offsets/" + item;
        client.tree(path).ensure();
        const std::string checkpoint = client.get(path).data.value_or("");
        for (int offset = std::atoi(checkpoint.c_str()); offset < end; offset++) {
            if (!term.holds()) return;
            processed++;
            // The server rejects this write if the partition has another owner.
            term.write(pinfold::Multi().set(path, std::to_string(offset + 1)));
        }

        // A service would instead wait for more records, until a signal stops it.
        {
            const std::lock_guard<std::mutex> locked(mutex);
            finished.insert(item);
            if (finished.size() == items.size()) partitions.stop();
        }
        term.wait_lost();
    };

    // `run` calls its function on a thread for each partition that this member owns.
    pinfold::MemberOptions options;
    options.even = true;
    options.stop_on_signals = true;
    partitions.run(id, items, work, options);
    std::cout << id << " processed " << processed << " records\n";
}

int main(int argc, char** argv) {
    std::optional<pinfold::Server> server;
    if (argc < 2) server.emplace();
    pinfold::ClientOptions options;
    options.hosts = argc < 2 ? server->address() : argv[1];
    options.renew_session = true;
    pinfold::Client client(options);

    consume(client, "A", 3);
    consume(client, "B", 5);
    client.tree("/offsets").remove();
    std::cout << "done\n";
}
