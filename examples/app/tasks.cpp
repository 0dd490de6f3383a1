// A worker whose tasks are lambdas.

#include <numeric>
#include <pinfold.hpp>

int main() {
    pinfold::App app("/shop");
    app.task("add", [](std::int64_t x, std::int64_t y) { return x + y; });
    app.task("mean", [](const std::vector<double>& values) {
        if (values.empty()) throw pinfold::Fatal("there are no values");
        return std::accumulate(values.begin(), values.end(), 0.0) / double(values.size());
    });
    app.task("export", [](pinfold::Attempt& attempt, int pages) {
        for (int page = 1; page <= pages; page++) attempt.report(page);  // throws once cancelled
    });
    app.work(4);  // four threads, until SIGTERM
}
