/* The driver for the conformance cases of jobs in C. DRIVERS.md describes the protocol. */

#define _POSIX_C_SOURCE 200809L

#include <pinfold.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define MAX_ITEMS 16
#define TRY(call)                                                                                  \
    do {                                                                                           \
        const pinfold_status_t tried = (call);                                                     \
        if (tried != PINFOLD_OK) return tried;                                                     \
    } while (0)

/* A case has one App at a time. */
static pinfold_app_t *app;
static pinfold_json_t *opened;
static pthread_t worker;
static uint32_t threads;
static atomic_bool is_repaired;

/* A partitioner's run with one item, whose work provides an ability. */
static struct {
    pinfold_client_t *client;
    pthread_t thread;
    char group[256];
    char ability[64];
    _Atomic uint64_t hold;
    _Atomic pinfold_status_t status;
    atomic_bool has_ended;
} owner;

/* Returns `parent` followed by an index. The text is valid until the next call on this thread. */
static const char *at(const char *parent, size_t index)
{
    static _Thread_local char pointer[128];
    snprintf(pointer, sizeof pointer, "%s/%zu", parent, index);
    return pointer;
}

static int64_t integer(const pinfold_json_t *json, const char *pointer, int64_t fallback)
{
    int64_t number;
    return pinfold_json_integer(json, pointer, &number) == PINFOLD_OK ? number : fallback;
}

static size_t texts(const pinfold_json_t *json, const char *pointer, const char **items)
{
    const size_t count = pinfold_json_count(json, pointer);
    for (size_t i = 0; i < count; i++) items[i] = pinfold_json_text(json, at(pointer, i), NULL);
    return count;
}

static pinfold_status_t echo(void *unused, pinfold_attempt_t *attempt)
{
    (void)unused;
    TRY(pinfold_attempt_check_args(attempt, "*"));
    const pinfold_json_t *args = pinfold_attempt_args(attempt);
    return pinfold_json_set_copy(pinfold_attempt_result(attempt), "", args, "/0");
}

static pinfold_status_t add(void *unused, pinfold_attempt_t *attempt)
{
    (void)unused;
    TRY(pinfold_attempt_check_args(attempt, "ii"));
    const pinfold_json_t *args = pinfold_attempt_args(attempt);
    const int64_t sum = integer(args, "/0", 0) + integer(args, "/1", 0);
    return pinfold_json_set_integer(pinfold_attempt_result(attempt), "", sum);
}

static pinfold_status_t flaky(void *unused, pinfold_attempt_t *attempt)
{
    (void)unused;
    const int64_t number = integer(pinfold_attempt_info(attempt), "/attempt", 0);
    if (number >= integer(pinfold_attempt_args(attempt), "/0", 0))
        return pinfold_json_set_integer(pinfold_attempt_result(attempt), "", number);
    TRY(pinfold_attempt_set_error_type(attempt, "Flaky"));
    return pinfold_attempt_fail(attempt, "flaky", PINFOLD_RETRY_BACKOFF);
}

static pinfold_status_t fatal(void *unused, pinfold_attempt_t *attempt)
{
    (void)unused;
    return pinfold_attempt_fail(attempt, "fatal", PINFOLD_RETRY_NEVER);
}

static pinfold_status_t hang(void *unused, pinfold_attempt_t *attempt)
{
    (void)unused;
    pinfold_attempt_wait_cancelled(attempt, PINFOLD_FOREVER);
    return PINFOLD_OK;
}

static pinfold_status_t context(void *unused, pinfold_attempt_t *attempt)
{
    (void)unused;
    const pinfold_json_t *info = pinfold_attempt_info(attempt);
    return pinfold_json_set_copy(pinfold_attempt_result(attempt), "", info, "");
}

static pinfold_status_t forward(void *unused, pinfold_attempt_t *attempt)
{
    (void)unused;
    pinfold_job_t *job;
    const pinfold_json_t *args = pinfold_attempt_args(attempt);
    TRY(pinfold_app_submit(app, "echo", args, NULL, PINFOLD_FOREVER, &job));
    pinfold_json_set_output(pinfold_attempt_result(attempt), "", job);
    return pinfold_job_free(job);
}

static pinfold_status_t stuck(void *unused, pinfold_attempt_t *attempt)
{
    (void)unused, (void)attempt;
    while (!is_repaired) nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
    return PINFOLD_OK;
}

static pinfold_status_t provide(void *unused, const char *item, const pinfold_term_t *term)
{
    (void)unused, (void)item;
    owner.hold = term->recipe;
    return pinfold_app_provide(app, owner.ability, term->client, term->recipe);
}

static void *run_owner(void *unused)
{
    const char *items[] = {"item"};
    owner.status =
        pinfold_partitioner_run(owner.client, owner.group, "a", items, 1, provide, NULL, NULL);
    owner.has_ended = 1;
    return unused;
}

static void close_owner(void)
{
    if (owner.client == NULL) return;
    pinfold_client_close(owner.client);
    pthread_join(owner.thread, NULL);
    pinfold_client_free(owner.client);
    owner.client = NULL;
}

static pinfold_status_t own(const pinfold_json_t *command)
{
    pinfold_client_options_t options;
    close_owner();
    pinfold_client_options_init(&options, sizeof options);
    options.hosts = pinfold_json_text(opened, "/hosts", NULL);
    TRY(pinfold_client_connect(&options, &owner.client));
    snprintf(owner.group, sizeof owner.group, "%s/group", pinfold_json_text(opened, "/root", NULL));
    snprintf(owner.ability, sizeof owner.ability, "%s",
             pinfold_json_text(command, "/args/ability", NULL));
    owner.hold = 0;
    owner.status = PINFOLD_OK;
    owner.has_ended = 0;
    return pthread_create(&owner.thread, NULL, run_owner, NULL);
}

static pinfold_status_t disown(const pinfold_json_t *command)
{
    char claim[300];
    TRY(pinfold_partitioner_stop(owner.client, owner.group));
    if (pinfold_json_kind(command, "/args/is_lost") != PINFOLD_JSON_TRUTH) return PINFOLD_OK;
    snprintf(claim, sizeof claim, "%s/claims/item", owner.group);
    return pinfold_client_delete(owner.client, claim, PINFOLD_ANY_VERSION, PINFOLD_FOREVER, NULL);
}

static pinfold_status_t describe_owner(pinfold_json_t *reply)
{
    const int32_t is_held = pinfold_client_holds(owner.client, owner.hold);
    TRY(pinfold_json_set_truth(reply, "/ok/is_held", is_held));
    TRY(pinfold_json_set_truth(reply, "/ok/has_ended", owner.has_ended));
    if (owner.status == PINFOLD_OK) return pinfold_json_set(reply, "/ok/error", "null", 4);
    return pinfold_json_set_text(reply, "/ok/error", pinfold_status_name(owner.status));
}

static void *work(void *unused)
{
    if (pinfold_app_work(app, threads) != PINFOLD_OK) abort();
    return unused;
}

static void stop(void)
{
    if (threads == 0) return;
    pinfold_app_stop(app);
    pthread_join(worker, NULL);
    threads = 0;
}

static pinfold_status_t replace_app(const pinfold_json_t *command)
{
    static const struct {
        const char *name;
        pinfold_handler_fn handler;
    } tasks[] = {{"echo", echo}, {"add", add},         {"flaky", flaky},    {"fatal", fatal},
                 {"hang", hang}, {"context", context}, {"forward", forward}, {"stuck", stuck}};
    const char *abilities[MAX_ITEMS];
    pinfold_client_options_t client;
    pinfold_app_options_t options;
    pinfold_client_options_init(&client, sizeof client);
    pinfold_app_options_init(&options, sizeof options);
    client.hosts = pinfold_json_text(opened, "/hosts", NULL);
    options.client = &client;
    options.abilities = abilities;
    options.ability_count = texts(command, "/args/abilities", abilities);
    options.max_results = (uint64_t)integer(command, "/args/max_results", 0);
    options.grace_ms = integer(command, "/args/grace_ms", 0);
    is_repaired = 0;
    pinfold_app_free(app);
    TRY(pinfold_app_new(pinfold_json_text(opened, "/root", NULL), &options, &app));
    for (size_t i = 0; i < sizeof tasks / sizeof *tasks; i++)
        TRY(pinfold_app_task(app, tasks[i].name, tasks[i].handler, NULL));
    return PINFOLD_OK;
}

/* The options of a submit, and the arrays that they point to. */
struct options {
    pinfold_submit_options_t submit;
    const char *needs[MAX_ITEMS];
    const char *after[MAX_ITEMS];
    const char *metadata[MAX_ITEMS];
    char properties[MAX_ITEMS][128];
};

static void read_options(const pinfold_json_t *command, struct options *all)
{
    pinfold_submit_options_t *options = &all->submit;
    pinfold_submit_options_init(options, sizeof *options);
#define NUMBER(name, type) \
    options->name = (type)integer(command, "/args/options/" #name, options->name)
#define TEXT(name) options->name = pinfold_json_text(command, "/args/options/" #name, NULL)
    NUMBER(max_attempts, uint32_t);
    NUMBER(initial_backoff_ms, int64_t);
    NUMBER(delay_ms, int64_t);
    NUMBER(priority, int32_t);
    NUMBER(schedule_to_start_ms, int64_t);
    NUMBER(start_to_close_ms, int64_t);
    NUMBER(max_running, uint32_t);
    NUMBER(max_starts, uint32_t);
    NUMBER(period_ms, int64_t);
    NUMBER(max_waiting, uint32_t);
    TEXT(key);
    TEXT(key_until);
    TEXT(limit_key);
    TEXT(fairness_key);
    TEXT(on_failure);
    options->replace = pinfold_json_kind(command, "/args/options/replace") == PINFOLD_JSON_TRUTH;
    if (pinfold_json_kind(command, "/args/options/backoff_factor") == PINFOLD_JSON_NUMBER)
        pinfold_json_number(command, "/args/options/backoff_factor", &options->backoff_factor);
    options->needs = all->needs;
    options->need_count = texts(command, "/args/options/needs", all->needs);
    options->after = all->after;
    options->after_count = texts(command, "/args/options/after", all->after);
    options->metadata = all->metadata;
    options->metadata_count = pinfold_json_count(command, "/args/options/metadata");
    for (size_t i = 0; i < options->metadata_count; i++) {
        char pointer[128];
        const char *name = pinfold_json_key(command, "/args/options/metadata", i, NULL);
        snprintf(pointer, sizeof pointer, "/args/options/metadata/%s", name);
        snprintf(all->properties[i], sizeof all->properties[i], "%s=%s", name,
                 pinfold_json_text(command, pointer, NULL));
        all->metadata[i] = all->properties[i];
    }
}

static pinfold_status_t submit(const pinfold_json_t *command, pinfold_json_t *reply)
{
    struct options options;
    pinfold_job_t *job;
    pinfold_json_t *args;
    read_options(command, &options);
    TRY(pinfold_json_parse("[]", 2, &args));
    for (size_t i = 0; i < pinfold_json_count(command, "/args/args"); i++) {
        char pointer[160];
        snprintf(pointer, sizeof pointer, "%s/$output", at("/args/args", i));
        if (pinfold_json_kind(command, pointer) == PINFOLD_JSON_NOTHING) {
            TRY(pinfold_json_set_copy(args, "/-", command, at("/args/args", i)));
            continue;
        }
        TRY(pinfold_app_job(app, pinfold_json_text(command, pointer, NULL), &job));
        TRY(pinfold_json_set_output(args, "/-", job));
        pinfold_job_free(job);
    }
    const char *task = pinfold_json_text(command, "/args/task", NULL);
    TRY(pinfold_app_submit(app, task, args, &options.submit, PINFOLD_FOREVER, &job));
    pinfold_json_set_text(reply, "/ok/id", pinfold_job_id(job));
    pinfold_json_free(args);
    return pinfold_job_free(job);
}

static pinfold_status_t submit_many(const pinfold_json_t *command, pinfold_json_t *reply)
{
    struct options options;
    const char *keys[MAX_ITEMS];
    pinfold_json_t *calls = pinfold_json_new(), *ids;
    read_options(command, &options);
    TRY(pinfold_json_set_copy(calls, "", command, "/args/calls"));
    const size_t count = pinfold_json_count(calls, "");
    const int64_t argument = integer(command, "/args/options/key/argument", -1);
    for (size_t i = 0; i < count; i++) {
        char pointer[160];
        snprintf(pointer, sizeof pointer, "/%zu/%d", i, (int)argument);
        keys[i] = pinfold_json_text(calls, pointer, NULL);
    }
    TRY(pinfold_app_submit_many(app, pinfold_json_text(command, "/args/task", NULL), calls,
                                argument < 0 ? NULL : keys, count, &options.submit,
                                PINFOLD_FOREVER, &ids));
    pinfold_json_set_copy(reply, "/ok/ids", ids, "");
    pinfold_json_free(calls);
    return pinfold_json_free(ids);
}

static pinfold_status_t call_job(const char *op, const pinfold_job_t *job,
                                 const pinfold_json_t *command, pinfold_json_t *reply)
{
    const char *state = pinfold_json_text(command, "/args/state", NULL);
    pinfold_json_t *value = NULL;
    if (strcmp(op, "cancel") == 0) {
        int32_t changed;
        TRY(pinfold_job_cancel(job, PINFOLD_FOREVER, &changed));
        return pinfold_json_set_truth(reply, "/ok/changed", changed);
    }
    if (strcmp(op, "result") == 0) {
        const int64_t timeout_ms = integer(command, "/args/with/timeout_ms", PINFOLD_FOREVER);
        TRY(pinfold_job_result(job, timeout_ms, &value));
        pinfold_json_set_copy(reply, "/ok/value", value, "");
        return pinfold_json_free(value);
    }
    do {
        if (value) nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
        pinfold_json_free(value);
        TRY(pinfold_job_info(job, PINFOLD_FOREVER, &value));
    } while (state && strcmp(state, pinfold_json_text(value, "/state", NULL)) != 0);
    pinfold_json_set_copy(reply, "/ok", value, "");
    return pinfold_json_free(value);
}

static pinfold_status_t call(const pinfold_json_t *command, pinfold_json_t *reply)
{
    const char *op = pinfold_json_text(command, "/op", NULL);
    if (strcmp(op, "app") == 0) return replace_app(command);
    if (strcmp(op, "submit") == 0) return submit(command, reply);
    if (strcmp(op, "submit_many") == 0) return submit_many(command, reply);
    if (strcmp(op, "stop") == 0) return stop(), PINFOLD_OK;
    if (strcmp(op, "repair") == 0) {
        is_repaired = 1;
        return PINFOLD_OK;
    }
    if (strcmp(op, "own") == 0) return own(command);
    if (strcmp(op, "disown") == 0) return disown(command);
    if (strcmp(op, "owned") == 0) return describe_owner(reply);
    if (strcmp(op, "work") == 0) {
        threads = (uint32_t)integer(command, "/args/concurrency", 4);
        return pthread_create(&worker, NULL, work, NULL);
    }
    pinfold_job_t *job;
    TRY(pinfold_app_job(app, pinfold_json_text(command, "/args/job", NULL), &job));
    TRY(call_job(op, job, command, reply));
    return pinfold_job_free(job);
}

/* Carries out a command. Returns 0 after `exit`. */
static int answer(const pinfold_json_t *command, pinfold_json_t *reply)
{
    const char *verb = pinfold_json_text(command, "/do", NULL);
    if (strcmp(verb, "open") == 0) {
        pinfold_json_set_copy(opened, "", command, "");
        if (replace_app(command) != PINFOLD_OK) abort();
        pinfold_json_set_text(reply, "/state", "connected");
    } else if (strcmp(verb, "close") == 0) {
        close_owner();
        stop();
        pinfold_json_set_truth(reply, "/closed", 1);
    } else if (strcmp(verb, "call") == 0) {
        const pinfold_status_t status = call(command, reply);
        if (status != PINFOLD_OK) {
            pinfold_json_set_text(reply, "/error/message", pinfold_last_message());
            pinfold_json_set_text(reply, "/error/name", pinfold_status_name(status));
        } else if (pinfold_json_kind(reply, "/ok") == PINFOLD_JSON_NOTHING) {
            pinfold_json_set(reply, "/ok", "{}", 2);
        }
        pinfold_json_set_copy(reply, "/id", command, "/id");
    }
    return pinfold_json_set_copy(reply, "/client", command, "/client") == PINFOLD_OK;
}

int main(void)
{
    char *line = NULL;
    size_t capacity = 0;
    opened = pinfold_json_new();
    for (ssize_t length; (length = getline(&line, &capacity, stdin)) > 0;) {
        pinfold_json_t *command, *reply = pinfold_json_new();
        if (pinfold_json_parse(line, (size_t)length, &command) != PINFOLD_OK) return 1;
        if (!answer(command, reply)) break;
        puts(pinfold_json_encode(reply, NULL));
        fflush(stdout);
        pinfold_json_free(command);
        pinfold_json_free(reply);
    }
    free(line);
    return pinfold_app_free(app);
}
