/* Tests that operations, watches, connections and workers do not leak memory, threads or file
 * descriptors.
 *
 * The default run is short. Pass `long` to run one million operations. */

#include "soak.h"
#include <dirent.h>
#include <malloc.h>
#include <time.h>

#define WORKERS_PER_CLIENT 10

static const char *hosts;
static atomic_long called, destroyed;

struct usage {
    long bytes, threads, descriptors;
};

static long count_entries(const char *path)
{
    long count = 0;
    DIR *directory = opendir(path);
    EXPECT(directory != NULL);
    for (struct dirent *entry; (entry = readdir(directory)) != NULL;)
        count += entry->d_name[0] != '.';
    closedir(directory);
    return count;
}

static struct usage measure_usage(void)
{
    struct mallinfo2 memory = mallinfo2();
    return (struct usage){(long)(memory.uordblks + memory.hblkhd), count_entries("/proc/self/task"),
                            count_entries("/proc/self/fd")};
}

static double seconds(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

static void on_reply(void *user_data, const pinfold_reply_t *reply)
{
    (void)user_data;
    EXPECT_OK(pinfold_reply_status(reply));
    atomic_fetch_add(&called, 1);
}

static void on_event(void *user_data, const pinfold_watch_event_t *event)
{
    (void)user_data, (void)event;
    atomic_fetch_add(&called, 1);
}

static void on_destroy(void *user_data)
{
    (void)user_data;
    atomic_fetch_add(&destroyed, 1);
}

/* Waits until `count` callbacks have been called and destroyed, then resets the counters. */
static void expect_callbacks(long count)
{
    wait_until(&destroyed, count);
    EXPECT(atomic_exchange(&called, 0) == count);
    EXPECT(atomic_exchange(&destroyed, 0) == count);
}

static void run_operations(pinfold_client_t *client, long count)
{
    for (long i = 0; i < count; i++) {
        wait_until(&destroyed, i - 500); /* allow about 500 requests in flight */
        if (i % 4 == 0)
            EXPECT_OK(pinfold_client_set_async(client, "/soak", "data", 4, -1, on_reply, NULL,
                                               on_destroy));
        else
            EXPECT_OK(pinfold_client_get_async(client, "/soak", NULL, on_reply, NULL, on_destroy));
    }
    expect_callbacks(count);
}

/* Sets `count` watches and triggers all of them with a single write. */
static void run_watches(pinfold_client_t *client, long count)
{
    for (long i = 0; i < count; i++) {
        /* Watchers with the same user_data would share one watch. */
        pinfold_watcher_t watcher = {on_event, (void *)(intptr_t)i, on_destroy};
        EXPECT_OK(pinfold_client_get(client, "/soak", &watcher, SOON, NULL));
    }
    EXPECT_OK(pinfold_client_set(client, "/soak", "", 0, -1, SOON, NULL));
    expect_callbacks(count);
}

static void run_connects(pinfold_client_t *client, long count)
{
    (void)client;
    for (long i = 0; i < count; i++)
        EXPECT_OK(pinfold_client_free(connect_to(hosts)));
}

static void on_task(void *user_data, const pinfold_recipe_event_t *event)
{
    if (event->kind == PINFOLD_RECIPE_EVENT_ASSIGNED)
        EXPECT_OK(pinfold_worker_complete_async(*(pinfold_client_t **)user_data, event->recipe,
                                                event->task, "", 0, event->token, on_reply, NULL,
                                                NULL));
}

/* Starts `count` workers, runs the same number of tasks, and frees the workers' clients. */
static void run_workers(pinfold_client_t *client, long count)
{
    pinfold_reply_t *reply;
    pinfold_client_t *workers[count / WORKERS_PER_CLIENT + 1];
    EXPECT_OK(pinfold_master_start(client, "/app", "m", 3, 0, 0, 0, NULL, SOON, &reply));
    uint64_t master = recipe_of(reply);
    for (long i = 0; i < count; i++) {
        pinfold_client_t **worker = &workers[i / WORKERS_PER_CLIENT];
        if (i % WORKERS_PER_CLIENT == 0)
            *worker = connect_to(hosts);
        pinfold_listener_t listener = {on_task, worker, on_destroy};
        EXPECT_OK(pinfold_worker_start(*worker, "/app", "", 1, NULL, 0, &listener, SOON, NULL));
    }
    for (long i = 0; i < count; i++)
        EXPECT_OK(pinfold_task_queue_submit(client, "/app", "", 0, NULL, SOON, NULL));
    wait_until(&called, count);
    for (long i = 0; i < count; i += WORKERS_PER_CLIENT)
        EXPECT_OK(pinfold_client_free(workers[i / WORKERS_PER_CLIENT]));
    EXPECT_OK(pinfold_master_stop(client, master, SOON, NULL));
    EXPECT_OK(pinfold_task_queue_forget_results(client, "/app", 0, SOON, NULL));
    expect_callbacks(count);
}

/* Asserts that resource usage returns to its earlier level. A thread does not exit immediately
 * after its last callback, so we retry the check for up to 5 seconds. */
static void expect_no_leaks(const char *name, long count, double seconds, struct usage before)
{
    struct usage after = measure_usage();
    for (int i = 0; i < 500 && (after.threads > before.threads ||
                                after.descriptors > before.descriptors ||
                                after.bytes > before.bytes + ALLOWED_BYTES);
         i++) {
        usleep(10000);
        after = measure_usage();
    }
    printf("%8ld %s in %.1f s: bytes %ld, then %ld; threads %ld, %ld; descriptors %ld, %ld\n",
           count, name, seconds, before.bytes, after.bytes, before.threads, after.threads,
           before.descriptors, after.descriptors);
    fflush(stdout);
    EXPECT(after.threads <= before.threads && after.descriptors <= before.descriptors);
    EXPECT(after.bytes <= before.bytes + ALLOWED_BYTES);
}

int main(int argc, char **argv)
{
    static const struct {
        const char *name;
        void (*run)(pinfold_client_t *client, long count);
        long short_count, warmup_count, long_count;
    } PHASES[] = {
        {"operations", run_operations, 2000, 20000, 1000000},
        {"watches", run_watches, 200, 100000, 100000},
        {"connects", run_connects, 50, 100, 10000},
        {"workers", run_workers, 20, 300, 300},
    };
    int is_long = argc > 1 && strcmp(argv[1], "long") == 0;
    struct server_process server = fork_server(is_long);
    hosts = server.address;
    pinfold_client_t *client = connect_to(hosts);
    create_node(client, "/soak", "data");
    /* Warm up first, so that one-time allocations and table growth do not count as leaks. */
    for (size_t i = 0; i < sizeof PHASES / sizeof *PHASES; i++)
        PHASES[i].run(client, is_long ? PHASES[i].warmup_count : PHASES[i].short_count);
    for (size_t i = 0; i < sizeof PHASES / sizeof *PHASES; i++) {
        long count = is_long ? PHASES[i].long_count : PHASES[i].short_count;
        struct usage before = measure_usage();
        double started = seconds();
        PHASES[i].run(client, count);
        expect_no_leaks(PHASES[i].name, count, seconds() - started, before);
    }
    EXPECT_OK(pinfold_client_free(client));
    stop_forked_server(server);
    return 0;
}
