/* Runs a master that assigns tasks to workers, which count lines, words and bytes.
 *
 *     master_worker [HOSTS]                   run the whole demo in one process
 *     master_worker master HOSTS ROOT ID      run one master until SIGINT or SIGTERM
 *     master_worker worker HOSTS ROOT ID      run one worker whose tasks are file paths
 */

#include <errno.h>
#include <inttypes.h>
#include <pinfold.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define TASKS 6
#define CAPACITY 2
#define MAX_ATTEMPTS 3
/* The master deletes results after one hour. By default, they are kept forever. */
#define KEEP_MS 3600000

static void check(pinfold_status_t status)
{
    if (status != PINFOLD_OK) {
        fprintf(stderr, "%s: %s\n", pinfold_status_name(status), pinfold_last_message());
        exit(1);
    }
}

static pinfold_client_t *connect_to(const char *hosts)
{
    pinfold_client_options_t options;
    check(pinfold_client_options_init(&options, sizeof options));
    options.hosts = hosts;
    options.connect_timeout_ms = 30000;
    pinfold_client_t *client;
    check(pinfold_client_connect(&options, &client));
    return client;
}

struct counts {
    int64_t lines, words, bytes;
    int in_word;
};

/* Adds the lines, words and bytes in `text` to `counts`. A word is a maximal run of non-whitespace
 * bytes. */
static void count(struct counts *counts, const uint8_t *text, size_t length)
{
    for (size_t i = 0; i < length; i++) {
        int space = text[i] == ' ' || (text[i] >= '\t' && text[i] <= '\r');
        counts->lines += text[i] == '\n';
        counts->words += !space && !counts->in_word;
        counts->in_word = !space;
    }
    counts->bytes += (int64_t)length;
}

/* Adds the contents of a file to `counts`. Returns 0 on success, or an errno value. */
static int count_file(struct counts *counts, const char *path)
{
    FILE *file = fopen(path, "rb");
    if (file == NULL)
        return errno;
    static _Thread_local uint8_t block[1 << 16];
    size_t length;
    while ((length = fread(block, 1, sizeof block, file)) > 0)
        count(counts, block, length);
    int error = ferror(file) ? EIO : 0;
    fclose(file);
    return error;
}

struct worker {
    pinfold_client_t *client;
    const char *id;
    int reads_files; /* 1 if payloads are file paths and events are printed */
};

/* One attempt at a task. */
struct attempt {
    pinfold_client_t *client;
    uint64_t worker;
    int64_t token;
    char *task;
    char *path; /* NULL if the payload is the text itself */
    struct counts counts;
};

static void *allocated(void *memory)
{
    if (memory == NULL) {
        perror("cannot start a task");
        exit(1);
    }
    return memory;
}

/* Commits asynchronously, so the next task can start without waiting. The commit is rejected if the
 * task has been reassigned in the meantime. The new worker's result is used instead. */
static void commit(const struct attempt *attempt)
{
    pinfold_json_t *json = pinfold_json_new();
    pinfold_json_set_integer(json, "/lines", attempt->counts.lines);
    pinfold_json_set_integer(json, "/words", attempt->counts.words);
    pinfold_json_set_integer(json, "/bytes", attempt->counts.bytes);
    size_t length;
    const char *result = pinfold_json_encode(json, &length);
    pinfold_worker_complete_async(attempt->client, attempt->worker, attempt->task, result, length,
                                  attempt->token, NULL, NULL, NULL);
    pinfold_json_free(json);
}

/* Counts the attempt's file if it has one, reports the outcome and frees the attempt. */
static void *finish(void *argument)
{
    struct attempt *attempt = argument;
    int error = attempt->path == NULL ? 0 : count_file(&attempt->counts, attempt->path);
    if (error == 0)
        commit(attempt);
    else
        pinfold_worker_fail_async(attempt->client, attempt->worker, attempt->task, strerror(error),
                                  attempt->token, 1, NULL, NULL, NULL);
    free(attempt->path);
    free(attempt->task);
    free(attempt);
    return NULL;
}

static int is_pipe(const char *path)
{
    struct stat status;
    return path != NULL && stat(path, &status) == 0 && S_ISFIFO(status.st_mode);
}

/* Runs on the client's callback thread. */
static void on_worker_event(void *user_data, const pinfold_recipe_event_t *event)
{
    struct worker *worker = user_data;
    if (event->kind == PINFOLD_RECIPE_EVENT_REVOKED && worker->reads_files)
        printf("worker %s lost %s\n", worker->id, event->task);
    if (event->kind != PINFOLD_RECIPE_EVENT_ASSIGNED)
        return;
    struct attempt *attempt = allocated(calloc(1, sizeof *attempt));
    attempt->client = worker->client;
    attempt->worker = event->recipe;
    attempt->token = event->token;
    attempt->task = allocated(strdup(event->task));
    if (worker->reads_files) {
        printf("worker %s task %s\n", worker->id, event->task);
        attempt->path = allocated(strndup((const char *)event->payload, event->payload_length));
    } else {
        count(&attempt->counts, event->payload, event->payload_length);
    }
    /* A pipe can block for long, and a blocked callback could not report a lost task. */
    pthread_t thread;
    if (is_pipe(attempt->path) && pthread_create(&thread, NULL, finish, attempt) == 0)
        pthread_detach(thread);
    else
        finish(attempt);
}

static void on_master_event(void *user_data, const pinfold_recipe_event_t *event)
{
    if (event->kind == PINFOLD_RECIPE_EVENT_MASTER_ELECTED)
        printf("master %s elected %" PRId64 "\n", (const char *)user_data, event->token);
}

static uint64_t start_worker(struct worker *worker, const char *root)
{
    pinfold_listener_t listener = {on_worker_event, worker, NULL};
    pinfold_reply_t *reply;
    check(pinfold_worker_start(worker->client, root, worker->id, CAPACITY, NULL, 0, &listener,
                               PINFOLD_FOREVER, &reply));
    uint64_t recipe = pinfold_reply_recipe(reply);
    pinfold_reply_free(reply);
    return recipe;
}

static uint64_t start_master(pinfold_client_t *client, const char *root, const char *id,
                             const pinfold_listener_t *listener)
{
    pinfold_reply_t *reply;
    check(pinfold_master_start(client, root, id, MAX_ATTEMPTS,
                               PINFOLD_ASSIGNMENT_STRATEGY_LEAST_LOADED, KEEP_MS, 0, listener,
                               PINFOLD_FOREVER, &reply));
    uint64_t recipe = pinfold_reply_recipe(reply);
    pinfold_reply_free(reply);
    return recipe;
}

/* Runs a single master or worker until the process receives SIGINT or SIGTERM. */
static int run_role(const char *role, const char *hosts, const char *root, const char *id)
{
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGTERM);
    /* Block SIGINT and SIGTERM before any thread starts. A blocked signal stays pending until the
     * sigwait call below receives it. */
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
    setvbuf(stdout, NULL, _IOLBF, 0);

    pinfold_client_t *client = connect_to(hosts);
    struct worker worker = {client, id, 1};
    pinfold_listener_t listener = {on_master_event, (void *)(uintptr_t)id, NULL};
    int is_master = strcmp(role, "master") == 0;
    uint64_t recipe = is_master ? start_master(client, root, id, &listener)
                                : start_worker(&worker, root);
    if (!is_master)
        printf("worker %s ready\n", id);
    int number;
    sigwait(&signals, &number);
    if (is_master)
        pinfold_master_stop(client, recipe, 5000, NULL);
    else
        pinfold_worker_stop(client, recipe, 5000, NULL);
    check(pinfold_client_free(client));
    return 0;
}

static void print_result(pinfold_client_t *client, int number, pinfold_reply_t *submitted)
{
    pinfold_reply_t *reply;
    check(pinfold_task_queue_result(client, "/app", pinfold_reply_task(submitted), PINFOLD_FOREVER,
                               &reply));
    size_t length;
    const uint8_t *data = pinfold_reply_data(reply, &length);
    pinfold_json_t *json;
    check(pinfold_json_parse(data, length, &json));
    struct counts counts;
    check(pinfold_json_integer(json, "/lines", &counts.lines));
    check(pinfold_json_integer(json, "/words", &counts.words));
    check(pinfold_json_integer(json, "/bytes", &counts.bytes));
    pinfold_json_free(json);
    printf("task %d: %" PRId64 " lines, %" PRId64 " words, %" PRId64 " bytes\n", number,
           counts.lines, counts.words, counts.bytes);
    pinfold_reply_free(reply);
    pinfold_reply_free(submitted);
}

int main(int argc, char **argv)
{
    if (argc == 5)
        return run_role(argv[1], argv[2], argv[3], argv[4]);
    static const char *const TEXTS[TASKS] = {
        "one", "two words", "three words here", "", "a b c d", "tab\tand newline\n",
    };
    pinfold_server_t *server = NULL;
    if (argc < 2)
        check(pinfold_server_start(NULL, &server));
    const char *hosts = argc < 2 ? pinfold_server_address(server) : argv[1];

    pinfold_client_t *master = connect_to(hosts);
    start_master(master, "/app", "m1", NULL);
    struct worker w1 = {connect_to(hosts), "w1", 0};
    struct worker w2 = {connect_to(hosts), "w2", 0};
    start_worker(&w1, "/app");
    start_worker(&w2, "/app");

    pinfold_client_t *client = connect_to(hosts);
    pinfold_reply_t *submitted[TASKS];
    for (int i = 0; i < TASKS; i++)
        check(pinfold_task_queue_submit(client, "/app", TEXTS[i], strlen(TEXTS[i]), NULL,
                                   PINFOLD_FOREVER, &submitted[i]));
    for (int i = 0; i < TASKS; i++)
        print_result(client, i + 1, submitted[i]);
    printf("done: %d tasks, 2 workers, 1 master\n", TASKS);

    check(pinfold_client_free(client));
    check(pinfold_client_free(w2.client));
    check(pinfold_client_free(w1.client));
    check(pinfold_client_free(master));
    check(pinfold_server_free(server));
    return 0;
}
