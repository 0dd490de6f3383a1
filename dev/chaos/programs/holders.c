/* The C holder of the outages scenario. See ../src/outages/holders.rs for the protocol. */

#include <inttypes.h>
#include <pinfold.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define ITEM_COUNT 3
#define STEP_MS 150
#define INTERRUPTED_STEP_MS 1500
#define RETRY_DELAY_MS 100
#define STEPS_PER_TURN 3
#define STEPS_PER_BURST 20
#define BURST_WRITES 200
#define BATCH_CALLS 2
#define PAUSED_BATCH_CALLS 30
#define TEXT_SIZE 128
#define QUEUE_PATH "/holders/queue"

/* One ownership of the lock, the leadership or a partition. */
typedef struct {
    char resource[TEXT_SIZE / 4];
    /* The handle of the hold or of the partitioner. */
    uint64_t recipe;
    /* The partitioner's item, or NULL for a hold. */
    const char *item;
    int64_t token;
    /* The checkpoint, or -1 until it has been read. */
    int64_t value;
} ownership_t;

/* The thread that works on a partition. */
typedef struct {
    ownership_t ownership;
    pthread_t thread;
    bool is_running;
    atomic_bool is_stopping;
} worker_t;

static const char *const items[ITEM_COUNT] = {"a", "b", "c"};
static worker_t workers[ITEM_COUNT];
static pinfold_client_t *client;
static atomic_int steps, batches, pauses;
static atomic_bool is_pause_requested;

static pinfold_status_t log_error(const char *resource, pinfold_status_t status)
{
    if (status != PINFOLD_OK)
        fprintf(stderr, "%s: %s: %s\n", resource, pinfold_status_name(status),
                pinfold_last_message());
    return status;
}

static void sleep_ms(int duration)
{
    poll(NULL, 0, duration);
}

static pthread_t spawn(void *(*function)(void *), void *argument)
{
    pthread_t thread;
    if (pthread_create(&thread, NULL, function, argument) != 0) {
        fputs("cannot start a thread\n", stderr);
        exit(1);
    }
    return thread;
}

static void copy_data(const pinfold_reply_t *reply, char *text, size_t size)
{
    size_t length;
    const uint8_t *data = pinfold_reply_data(reply, &length);
    snprintf(text, size, "%.*s", (int)length, data == NULL ? "" : (const char *)data);
}

/* Returns a new multi that appends an entry to the journal. */
static pinfold_multi_t *new_entry(const char *resource, int64_t token, const char *event)
{
    char line[TEXT_SIZE];
    int length = snprintf(line, sizeof line, "%s c %" PRId64 " %s", resource, token, event);
    pinfold_multi_t *ops = pinfold_multi_new();
    pinfold_multi_create(ops, "/holders/journal/entry-", line, length,
                         PINFOLD_CREATE_MODE_PERSISTENT_SEQUENTIAL, NULL, 0);
    return ops;
}

static pinfold_status_t read_checkpoint(ownership_t *ownership)
{
    char path[TEXT_SIZE], text[TEXT_SIZE];
    snprintf(path, sizeof path, "/holders/checkpoints/%s", ownership->resource);
    pinfold_reply_t *reply;
    pinfold_status_t status = pinfold_client_get(client, path, NULL, PINFOLD_FOREVER, &reply);
    if (status == PINFOLD_OK) {
        copy_data(reply, text, sizeof text);
        ownership->value = atoll(text);
    }
    pinfold_reply_free(reply);
    return status;
}

static pinfold_status_t store_next_checkpoint(ownership_t *ownership, bool is_blocking)
{
    char path[TEXT_SIZE], value[TEXT_SIZE / 4];
    snprintf(path, sizeof path, "/holders/checkpoints/%s", ownership->resource);
    int length = snprintf(value, sizeof value, "%" PRId64, ++ownership->value);
    pinfold_multi_t *ops = new_entry(ownership->resource, ownership->token, value);
    pinfold_multi_set(ops, path, value, length, PINFOLD_ANY_VERSION);

    uint64_t recipe = ownership->recipe;
    const char *item = ownership->item;
    pinfold_status_t status;
    if (item != NULL && is_blocking)
        status = pinfold_partitioner_write(client, recipe, item, ops, PINFOLD_FOREVER, NULL);
    else if (item != NULL)
        status = pinfold_partitioner_write_async(client, recipe, item, ops, NULL, NULL, NULL);
    else if (is_blocking)
        status = pinfold_hold_write(client, recipe, ops, PINFOLD_FOREVER, NULL);
    else
        status = pinfold_hold_write_async(client, recipe, ops, NULL, NULL, NULL);
    pinfold_multi_free(ops);
    return status;
}

/* Raises the checkpoint, either once or in a burst. Only the last write of a burst blocks. */
static pinfold_status_t advance(ownership_t *ownership)
{
    int count = ++steps % STEPS_PER_BURST == 0 ? BURST_WRITES : 1;
    for (int i = 1; i < count; i++)
        store_next_checkpoint(ownership, false);
    return store_next_checkpoint(ownership, true);
}

static void request_pause(int signal_number)
{
    is_pause_requested = true;
}

static void pause_if_requested(void)
{
    if (atomic_exchange(&is_pause_requested, false)) {
        pauses++;
        kill(getpid(), SIGSTOP);
    }
}

/* Makes counter and queue calls without waiting for them, and records their session. */
static pinfold_status_t start_batch(const ownership_t *ownership)
{
    int batch = ++batches;
    bool is_pausing = is_pause_requested;
    char path[TEXT_SIZE], data[TEXT_SIZE];

    snprintf(path, sizeof path, "/holders/counters/c-%s", ownership->resource);
    for (int index = 0; index < (is_pausing ? PAUSED_BATCH_CALLS : BATCH_CALLS); index++) {
        int64_t call = (int64_t)batch * 1000 + index;
        int length = snprintf(data, sizeof data, "c-%" PRId64, call);
        pinfold_counter_set_async(client, path, call, NULL, NULL, NULL);
        pinfold_locking_queue_put_async(client, QUEUE_PATH, data, length, 100, NULL, NULL, NULL);
    }

    pinfold_multi_t *ops = pinfold_multi_new();
    snprintf(path, sizeof path, "/holders/batches/c-%d", batch);
    pinfold_multi_create(ops, path, "", 0, PINFOLD_CREATE_MODE_PERSISTENT, NULL, 0);
    strcat(path, "/session");
    pinfold_multi_create(ops, path, "", 0, PINFOLD_CREATE_MODE_EPHEMERAL, NULL, 0);
    pinfold_status_t status =
        pinfold_hold_write(client, ownership->recipe, ops, PINFOLD_FOREVER, NULL);
    pinfold_multi_free(ops);

    if (status == PINFOLD_OK && is_pausing)
        pause_if_requested();
    return status;
}

/* Does the work of the lock's holder or of the leader. */
static pinfold_status_t take_turn(ownership_t *ownership)
{
    pinfold_status_t status = read_checkpoint(ownership);
    if (status == PINFOLD_OK)
        status = start_batch(ownership);

    for (int step = 0; step < STEPS_PER_TURN && status == PINFOLD_OK; step++) {
        if (!pinfold_client_holds(client, ownership->recipe))
            break;
        sleep_ms(STEP_MS);
        status = advance(ownership);
    }
    return status;
}

static void *keep_locking(void *unused)
{
    for (;; sleep_ms(RETRY_DELAY_MS)) {
        pinfold_reply_t *reply;
        pinfold_status_t status =
            pinfold_lock_acquire(client, "/holders/lock", "", 0, PINFOLD_LOCK_LAYOUT_PINFOLD,
                                 PINFOLD_FOREVER, NULL, PINFOLD_FOREVER, &reply);
        if (log_error("lock", status) == PINFOLD_OK) {
            ownership_t hold = {"lock", pinfold_reply_recipe(reply), NULL,
                                pinfold_reply_token(reply), -1};
            log_error("lock", take_turn(&hold));
            log_error("lock", pinfold_hold_release(client, hold.recipe, PINFOLD_FOREVER, NULL));
        }
        pinfold_reply_free(reply);
    }
    return NULL;
}

static pinfold_status_t lead(void *unused, const pinfold_term_t *term)
{
    return take_turn(&(ownership_t){"election", term->recipe, NULL, term->token, -1});
}

static pinfold_status_t process_item(const pinfold_reply_t *item)
{
    char resource[TEXT_SIZE / 4] = "queue:";
    copy_data(item, resource + strlen(resource), sizeof resource - strlen(resource));
    uint64_t recipe = pinfold_reply_recipe(item);
    pinfold_multi_t *started = new_entry(resource, pinfold_reply_token(item), "started");
    pinfold_multi_t *completed = new_entry(resource, pinfold_reply_token(item), "completed");

    pinfold_status_t status = pinfold_hold_write(client, recipe, started, PINFOLD_FOREVER, NULL);
    if (status == PINFOLD_OK) {
        sleep_ms(STEP_MS / 3);
        status = pinfold_locking_queue_complete(client, recipe, completed, PINFOLD_FOREVER, NULL);
    }
    pinfold_multi_free(started);
    pinfold_multi_free(completed);
    return status;
}

static void *keep_consuming(void *unused)
{
    for (;; sleep_ms(RETRY_DELAY_MS)) {
        pinfold_reply_t *item;
        pinfold_status_t status = pinfold_locking_queue_consume(client, QUEUE_PATH, PINFOLD_FOREVER,
                                                                NULL, PINFOLD_FOREVER, &item);
        if (log_error("queue", status) == PINFOLD_OK &&
            log_error("queue", process_item(item)) != PINFOLD_OK)
            pinfold_hold_release(client, pinfold_reply_recipe(item), PINFOLD_FOREVER, NULL);
        pinfold_reply_free(item);
    }
    return NULL;
}

static void *work_on_partition(void *argument)
{
    worker_t *worker = argument;
    ownership_t *ownership = &worker->ownership;
    while (!worker->is_stopping) {
        int pauses_before = pauses;
        sleep_ms(2 * STEP_MS);
        if (pauses != pauses_before)
            sleep_ms(INTERRUPTED_STEP_MS);

        pinfold_status_t status = ownership->value < 0 ? read_checkpoint(ownership) : PINFOLD_OK;
        if (status == PINFOLD_OK)
            status = advance(ownership);
        log_error(ownership->resource, status);
    }
    return NULL;
}

static void stop_worker(worker_t *worker)
{
    if (worker->is_running) {
        worker->is_stopping = true;
        pthread_join(worker->thread, NULL);
        worker->is_running = false;
    }
}

static void start_worker(int index, const pinfold_recipe_event_t *gained)
{
    worker_t *worker = &workers[index];
    if (worker->is_running) {
        pinfold_multi_t *doubled = new_entry(worker->ownership.resource, gained->token, "doubled");
        log_error("journal", pinfold_client_multi(client, doubled, PINFOLD_FOREVER, NULL));
        pinfold_multi_free(doubled);
        stop_worker(worker);
    }

    ownership_t *ownership = &worker->ownership;
    *ownership = (ownership_t){"", gained->recipe, items[index], gained->token, -1};
    snprintf(ownership->resource, sizeof ownership->resource, "partition:%s", items[index]);
    worker->is_stopping = false;
    worker->is_running = true;
    worker->thread = spawn(work_on_partition, worker);
}

static void on_partition_event(void *unused, const pinfold_recipe_event_t *event)
{
    switch (event->kind) {
    case PINFOLD_RECIPE_EVENT_PARTITION_GAINED:
        start_worker(event->item[0] - 'a', event);
        break;
    case PINFOLD_RECIPE_EVENT_PARTITION_REVOKED:
    case PINFOLD_RECIPE_EVENT_PARTITION_LOST:
        stop_worker(&workers[event->item[0] - 'a']);
        log_error("partitioner", pinfold_partitioner_release(client, event->recipe, event->item,
                                                             PINFOLD_FOREVER, NULL));
        break;
    case PINFOLD_RECIPE_EVENT_ENDED:
        fprintf(stderr, "the partitioner has stopped: %s\n", event->reason);
        _exit(1);
    }
}

static pinfold_status_t join_partitioner(void)
{
    pinfold_listener_t listener = {on_partition_event, NULL, NULL};
    pinfold_reply_t *reply;
    pinfold_status_t status = pinfold_partitioner_start(
        client, "/holders/shards", "c", items, ITEM_COUNT, 1, &listener, PINFOLD_FOREVER, &reply);
    pinfold_reply_free(reply);
    return status;
}

int main(int argc, char **argv)
{
    if (argc != 2)
        return 2;
    signal(SIGUSR2, request_pause);

    pinfold_client_options_t options;
    pinfold_client_options_init(&options, sizeof options);
    options.hosts = argv[1];
    options.session_timeout_ms = 1000;
    options.renew_session = 1;
    if (log_error("client", pinfold_client_connect(&options, &client)) != PINFOLD_OK)
        return 1;

    while (log_error("partitioner", join_partitioner()) != PINFOLD_OK)
        sleep_ms(RETRY_DELAY_MS);
    spawn(keep_locking, NULL);
    spawn(keep_consuming, NULL);
    for (;; sleep_ms(RETRY_DELAY_MS))
        log_error("election", pinfold_election_run(client, "/holders/election", lead, NULL, NULL));
}
