/* Tests the handles and events of elections, task queues, masters and workers. */

#include "../expect.h"

#define LAYOUT PINFOLD_ELECTION_LAYOUT_PINFOLD
#define STRATEGY PINFOLD_ASSIGNMENT_STRATEGY_ROUND_ROBIN

static void on_leadership(void *user_data, const pinfold_recipe_event_t *event)
{
    EXPECT(event->size >= sizeof *event && event->recipe != 0);
    EXPECT(event->task != NULL && event->worker != NULL && event->reason != NULL);
    if (event->kind == PINFOLD_RECIPE_EVENT_ENDED)
        tally_post(user_data);
}

static void test_election(pinfold_client_t *client)
{
    tally_t ended;
    tally_init(&ended);
    pinfold_listener_t listener = {on_leadership, &ended, count_release};
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_election_leader(client, "/c-election", LAYOUT, SOON, &reply));
    EXPECT(pinfold_reply_token(reply) == 0);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_election_campaign(client, "/c-election", "me", 2, LAYOUT,
                                        PINFOLD_NO_PRIORITY, &listener, SOON, &reply));
    uint64_t recipe = pinfold_reply_recipe(reply);
    int64_t token = pinfold_reply_token(reply);
    EXPECT(recipe != 0 && token != 0);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_election_leader(client, "/c-election", LAYOUT, SOON, &reply));
    size_t length;
    EXPECT(memcmp(pinfold_reply_data(reply, &length), "me", 2) == 0 && length == 2);
    EXPECT(pinfold_reply_token(reply) == token);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_election_resign(client, recipe, SOON, NULL));
    tally_wait(&ended);
    EXPECT_OK(pinfold_election_resign(client, recipe, SOON, NULL));
}

static char *submit(pinfold_client_t *client, const char *root, const char *payload)
{
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_task_queue_submit(client, root, payload, strlen(payload), NULL, SOON,
                                        &reply));
    char *task = strdup(pinfold_reply_task(reply));
    EXPECT_OK(pinfold_reply_free(reply));
    return task;
}

static uint64_t claim(pinfold_client_t *client, const char *expected)
{
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_task_queue_claim(client, "/c-queue", "w", NULL, 0, NULL, SOON, &reply));
    size_t length;
    const uint8_t *payload = pinfold_reply_data(reply, &length);
    EXPECT(length == strlen(expected) && memcmp(payload, expected, length) == 0);
    uint64_t recipe = pinfold_reply_recipe(reply);
    EXPECT(pinfold_reply_attempt(reply) >= 1);
    EXPECT_OK(pinfold_reply_free(reply));
    return recipe;
}

static void test_claims(pinfold_client_t *client)
{
    char *good = submit(client, "/c-queue", "good");
    EXPECT_OK(pinfold_claim_release(client, claim(client, "good"), SOON, NULL));
    uint64_t again = claim(client, "good");
    EXPECT_OK(pinfold_claim_complete(client, again, "done", 4, SOON, NULL));
    EXPECT_STATUS(PINFOLD_ERR_INVALID_HANDLE,
                  pinfold_claim_complete(client, again, "twice", 5, SOON, NULL));
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_task_queue_result(client, "/c-queue", good, SOON, &reply));
    size_t length;
    EXPECT(memcmp(pinfold_reply_data(reply, &length), "done", 4) == 0 && length == 4);
    EXPECT(strcmp(pinfold_reply_worker(reply), "w") == 0);
    EXPECT(strcmp(pinfold_reply_task(reply), good) == 0);
    EXPECT_OK(pinfold_reply_free(reply));

    char *bad = submit(client, "/c-queue", "bad");
    for (int attempt = 1; attempt <= 3; attempt++)
        EXPECT_OK(pinfold_claim_fail(client, claim(client, "bad"), "no good", 1, SOON, NULL));
    EXPECT_STATUS(PINFOLD_ERR_TASK_FAILED,
                  pinfold_task_queue_result(client, "/c-queue", bad, SOON, &reply));
    EXPECT(strstr(pinfold_reply_message(reply), "no good") != NULL);
    EXPECT(strncmp(pinfold_last_path(), "/c-queue/dead/t-", 16) == 0);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_task_queue_status(client, "/c-queue", bad, SOON, &reply));
    EXPECT(strcmp(pinfold_reply_state(reply), "dead") == 0);
    EXPECT(pinfold_reply_attempt(reply) == 3 && strcmp(pinfold_reply_cause(reply), "failed") == 0);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_task_queue_status(client, "/c-queue", "t-0000999999", SOON, &reply));
    EXPECT(pinfold_reply_state(reply) == NULL);
    EXPECT_OK(pinfold_reply_free(reply));

    EXPECT_OK(pinfold_task_queue_counts(client, "/c-queue", SOON, &reply));
    pinfold_counts_t counts;
    EXPECT(pinfold_reply_counts(reply, &counts) == 1);
    EXPECT(counts.waiting == 0 && counts.assigned == 0 && counts.has_master == 0);
    EXPECT(counts.done >= 1 && counts.dead >= 1);
    EXPECT_OK(pinfold_reply_free(reply));
    free(good);
    free(bad);
}

static void on_loss(void *user_data, const pinfold_recipe_event_t *event)
{
    if (event->kind == PINFOLD_RECIPE_EVENT_REVOKED)
        tally_post(user_data);
}

/* Tests submit options, batch submission, progress reports and the loss of a claim. */
static void test_submit_options(pinfold_client_t *client)
{
    pinfold_submit_options_t options;
    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT, pinfold_submit_options_init(NULL, 8));
    EXPECT_OK(pinfold_submit_options_init(&options, sizeof options));
    EXPECT(options.initial_backoff_ms == 1000 && options.backoff_factor == 2.0);
    const char *needs[] = {"gpu", "paint()"};
    options.needs = needs;
    options.need_count = 1;
    options.name = "paint";
    options.priority = 7;
    options.max_attempts = 1;
    pinfold_bytes_t payloads[] = {{"a", 1}, {"bc", 2}};
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_task_queue_submit_many(client, "/c-many", payloads, 2, &options, SOON,
                                             &reply));
    EXPECT(pinfold_reply_path_count(reply) == 2);
    char *first = strdup(pinfold_reply_path_at(reply, 0));
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT,
                  pinfold_task_queue_claim(client, "/c-many", "w", NULL, 0, NULL, 1, NULL));

    tally_t lost;
    tally_init(&lost);
    pinfold_listener_t listener = {on_loss, &lost, count_release};
    EXPECT_OK(pinfold_task_queue_claim(client, "/c-many", "w", needs, 2, &listener, SOON, &reply));
    EXPECT(strcmp(pinfold_reply_task(reply), first) == 0);
    uint64_t held = pinfold_reply_recipe(reply);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_claim_progress(client, held, "half", 4, SOON, NULL));
    char path[256];
    snprintf(path, sizeof path, "/c-many/assign/w/%s", first);
    EXPECT_OK(pinfold_client_delete(client, path, -1, SOON, NULL));
    tally_wait(&lost);
    EXPECT_STATUS(PINFOLD_ERR_CLAIM_LOST,
                  pinfold_claim_complete(client, held, "", 0, SOON, NULL));

    EXPECT_OK(pinfold_task_queue_claim(client, "/c-many", "w", needs, 2, NULL, SOON, &reply));
    EXPECT(strcmp(pinfold_reply_name(reply), "paint") == 0);
    held = pinfold_reply_recipe(reply);
    char *second = strdup(pinfold_reply_task(reply));
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_claim_fail_trace(client, held, "never", 0, "line 1\nline 2", SOON, NULL));

    EXPECT_OK(pinfold_task_queue_dead_letters(client, "/c-many", "", 10, SOON, &reply));
    const pinfold_reply_t *letter = pinfold_reply_item(reply, 0);
    EXPECT(pinfold_reply_item_count(reply) == 1);
    EXPECT(strcmp(pinfold_reply_task(letter), second) == 0);
    EXPECT(strcmp(pinfold_reply_cause(letter), "failed") == 0);
    EXPECT(strcmp(pinfold_reply_reason(letter), "never") == 0);
    EXPECT(strcmp(pinfold_reply_trace(letter), "line 1\nline 2") == 0);
    EXPECT(pinfold_reply_figure(letter, "ended_ms") > 0);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_task_queue_replay(client, "/c-many", second, SOON, &reply));
    char *again = strdup(pinfold_reply_task(reply));
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_task_queue_cancel(client, "/c-many", again, "enough", SOON, &reply));
    EXPECT(pinfold_reply_number(reply) == 1);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_task_queue_pause(client, "/c-many", SOON, NULL));
    EXPECT_OK(pinfold_task_queue_metrics(client, "/c-many", SOON, &reply));
    EXPECT(pinfold_reply_figure(reply, "is_paused") == 1);
    EXPECT(pinfold_reply_figure(reply, "dead") == 1);
    EXPECT(pinfold_reply_figure(reply, "oldest_waiting_ms") == -1);
    EXPECT(pinfold_reply_figure(reply, "nothing") == -1);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_task_queue_resume(client, "/c-many", SOON, NULL));
    EXPECT_OK(pinfold_task_queue_drain(client, "/c-many", SOON, NULL));
    EXPECT_OK(pinfold_task_queue_forget(client, "/c-many", again, SOON, &reply));
    EXPECT(pinfold_reply_number(reply) == 1);
    EXPECT_OK(pinfold_reply_free(reply));
    free(second);
    free(again);
    options.backoff_factor = 0.5;
    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT,
                  pinfold_task_queue_submit(client, "/c-many", "", 0, &options, SOON, NULL));
    free(first);
}

static tally_t elected, ended;

static void on_master(void *user_data, const pinfold_recipe_event_t *event)
{
    (void)user_data;
    if (event->kind == PINFOLD_RECIPE_EVENT_MASTER_ELECTED) {
        EXPECT(event->token != 0);
        tally_post(&elected);
    }
    if (event->kind == PINFOLD_RECIPE_EVENT_ENDED)
        tally_post(&ended);
}

static void on_worker(void *user_data, const pinfold_recipe_event_t *event)
{
    pinfold_client_t *client = user_data;
    if (event->kind == PINFOLD_RECIPE_EVENT_ENDED)
        tally_post(&ended);
    if (event->kind != PINFOLD_RECIPE_EVENT_ASSIGNED)
        return;
    EXPECT(event->attempt >= 1 && strcmp(event->item, "") == 0);
    EXPECT(pinfold_client_holds_task(client, event->recipe, event->task, event->token) == 1);
    EXPECT(pinfold_client_holds_task(client, event->recipe, event->task, event->token + 1) == 0);
    int is_tagged = event->payload_length == 10 && memcmp(event->payload, "sum tagged", 10) == 0;
    EXPECT(event->metadata_count == (is_tagged ? 2u : 0u));
    if (is_tagged)
        EXPECT(strcmp(event->metadata[0], "query=a=b") == 0 &&
               strcmp(event->metadata[1], "request=r-17") == 0);
    /* A callback can commit the result with a blocking call. */
    if (memcmp(event->payload, "sum", 3) == 0)
        EXPECT_OK(pinfold_worker_complete(client, event->recipe, event->task, event->payload,
                                          event->payload_length, event->token, SOON, NULL));
    else
        EXPECT_OK(pinfold_worker_fail(client, event->recipe, event->task, "unknown", event->token,
                                      1, SOON, NULL));
    EXPECT(pinfold_client_holds_task(client, event->recipe, event->task, event->token) == 0);
}

/* Submits a task whose metadata `on_worker` checks, and waits for its result. */
static void submit_with_metadata(pinfold_client_t *client)
{
    pinfold_submit_options_t options;
    EXPECT_OK(pinfold_submit_options_init(&options, sizeof options));
    const char *metadata[] = {"request=r-17", "query=a=b", "no separator"};
    options.metadata = metadata;
    options.metadata_count = 3;
    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT,
                  pinfold_task_queue_submit(client, "/c-app", "", 0, &options, SOON, NULL));
    options.metadata_count = 2;
    pinfold_reply_t *reply;
    EXPECT_OK(
        pinfold_task_queue_submit(client, "/c-app", "sum tagged", 10, &options, SOON, &reply));
    EXPECT_OK(pinfold_task_queue_result(client, "/c-app", pinfold_reply_task(reply), SOON, NULL));
    EXPECT_OK(pinfold_reply_free(reply));
}

static void test_master_and_worker(pinfold_client_t *client)
{
    tally_init(&elected);
    tally_init(&ended);
    pinfold_listener_t master_listener = {on_master, NULL, count_release};
    pinfold_listener_t worker_listener = {on_worker, client, count_release};
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_master_start(client, "/c-app", "m", 1, STRATEGY, 0, 0, &master_listener, SOON,
                                   &reply));
    uint64_t master = pinfold_reply_recipe(reply);
    EXPECT_OK(pinfold_reply_free(reply));
    tally_wait(&elected);
    const char *abilities[] = {"sums"};
    EXPECT_OK(pinfold_worker_start(client, "/c-app", "w", 4, abilities, 1, &worker_listener, SOON,
                                   &reply));
    uint64_t worker = pinfold_reply_recipe(reply);
    EXPECT_OK(pinfold_reply_free(reply));

    EXPECT_OK(pinfold_worker_pause(client, worker, SOON, NULL));
    char *sum = submit(client, "/c-app", "sum 1 2");
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT,
                  pinfold_task_queue_result(client, "/c-app", sum, 100, NULL));
    EXPECT_OK(pinfold_worker_resume(client, worker, SOON, NULL));
    char *other = submit(client, "/c-app", "other");
    EXPECT_OK(pinfold_task_queue_result(client, "/c-app", sum, SOON, &reply));
    EXPECT(strcmp(pinfold_reply_worker(reply), "w") == 0);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_STATUS(PINFOLD_ERR_TASK_FAILED,
                  pinfold_task_queue_result(client, "/c-app", other, SOON, NULL));
    submit_with_metadata(client);
    EXPECT_STATUS(PINFOLD_ERR_INVALID_HANDLE, pinfold_master_stop(client, worker, SOON, NULL));
    EXPECT_OK(pinfold_worker_stop(client, worker, SOON, NULL));
    tally_wait(&ended);
    EXPECT_OK(pinfold_master_stop(client, master, SOON, NULL));
    tally_wait(&ended);
    free(sum);
    free(other);
}

/* A custom assignment strategy that only assigns tasks to the worker w2. */
static void on_worker_wanted(void *user_data, const pinfold_recipe_event_t *event)
{
    pinfold_client_t *client = user_data;
    if (event->kind == PINFOLD_RECIPE_EVENT_ENDED)
        tally_post(&ended);
    if (event->kind != PINFOLD_RECIPE_EVENT_WORKER_WANTED)
        return;
    pinfold_json_t *request;
    EXPECT_OK(pinfold_json_parse(event->payload, event->payload_length, &request));
    size_t last = pinfold_json_count(request, "/workers") - 1;
    char pointer[64];
    snprintf(pointer, sizeof pointer, "/workers/%zu/worker", last);
    const char *worker = pinfold_json_text(request, pointer, NULL);
    const char *chosen = strcmp(worker, "w2") == 0 ? worker : "";
    EXPECT_OK(pinfold_master_assign(client, event->recipe, event->task, chosen, SOON, NULL));
    EXPECT_OK(pinfold_json_free(request));
}

static void test_custom_strategy(pinfold_client_t *client)
{
    pinfold_listener_t on_master_event = {on_worker_wanted, client, count_release};
    pinfold_listener_t on_task = {on_worker, client, count_release};
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_master_start(client, "/c-own", "m", 1, PINFOLD_ASSIGNMENT_STRATEGY_OWN, 0, 0,
                                   &on_master_event, SOON, &reply));
    uint64_t master = pinfold_reply_recipe(reply);
    EXPECT_OK(pinfold_reply_free(reply));
    char *task = submit(client, "/c-own", "sum 3 4");
    EXPECT_OK(pinfold_worker_start(client, "/c-own", "w1", 1, NULL, 0, &on_task, SOON, NULL));
    EXPECT_OK(pinfold_worker_start(client, "/c-own", "w2", 1, NULL, 0, &on_task, SOON, NULL));
    EXPECT_OK(pinfold_task_queue_result(client, "/c-own", task, SOON, &reply));
    EXPECT(strcmp(pinfold_reply_worker(reply), "w2") == 0);
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT,
                  pinfold_master_assign(client, master, "no task", "w1", SOON, NULL));
    EXPECT_OK(pinfold_master_stop(client, master, SOON, NULL));
    tally_wait(&ended);
    EXPECT_STATUS(PINFOLD_ERR_INVALID_HANDLE,
                  pinfold_master_assign(client, master, task, "w1", SOON, NULL));
    free(task);
}

int main(int argc, char **argv)
{
    pinfold_client_t *client = connect_to(start_server(argc, argv));
    test_election(client);
    test_claims(client);
    test_submit_options(client);
    test_master_and_worker(client);
    test_custom_strategy(client);
    EXPECT_OK(pinfold_client_free(client));
    EXPECT(atomic_load(&released) == 7);
    stop_server();
    return 0;
}
