// The C++ App of test_waits.py. A cancellation does not end its wait for the lock.
#include <pinfold.hpp>

int main() {
    pinfold::ClientOptions options;
    options.from_env = true;
    pinfold::Client client(options);

    pinfold::App app("/waits");
    app.task("append", [&client] { client.lock("/ledger").acquire().release(); });
    app.work(1);
}
