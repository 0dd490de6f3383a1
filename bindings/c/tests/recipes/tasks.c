/* Tests task progress and results, pausing and draining workers, and deleting finished tasks. */

#include "../events.h"

#define ROOT "/c-tasks"
#define LEAST_LOADED PINFOLD_ASSIGNMENT_STRATEGY_LEAST_LOADED
#define SHORT_WAIT 100

static pinfold_client_t *client, *other;
static uint64_t worker;
static events_t assigned, results;

static char *submit(const char *payload)
{
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_task_queue_submit(other, ROOT, payload, strlen(payload), NULL, SOON, &reply));
    char *task = strdup(pinfold_reply_task(reply));
    EXPECT_OK(pinfold_reply_free(reply));
    return task;
}

static void complete(const event_t *task)
{
    EXPECT_OK(pinfold_worker_complete(client, worker, task->task, "done", 4, task->token, SOON,
                                      NULL));
}

/* Tests the life cycle of one task. The worker releases the task and receives it again. The worker
 * then reports progress and completes the task. */
static void test_progress_and_result(void)
{
    char *task = submit("one");
    const event_t *first = expect_event(&assigned, PINFOLD_RECIPE_EVENT_ASSIGNED);
    EXPECT(strcmp(first->task, task) == 0 && strcmp(first->payload, "one") == 0);
    EXPECT_OK(pinfold_worker_release(client, worker, task, first->token, SOON, NULL));
    const event_t *again = expect_event(&assigned, PINFOLD_RECIPE_EVENT_ASSIGNED);
    EXPECT(strcmp(again->task, task) == 0 && again->token > first->token);
    EXPECT(first->attempt == 1 && again->attempt == 1);
    EXPECT_STATUS(PINFOLD_ERR_CLAIM_LOST,
                  pinfold_worker_release(client, worker, task, first->token, SOON, NULL));

    static events_t steps;
    pinfold_listener_t listener = listen_for(&steps);
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_task_queue_progress(other, ROOT, task, &listener, SOON, &reply));
    uint64_t following = recipe_of(reply);
    EXPECT_OK(pinfold_worker_progress(client, worker, task, "half", 4, again->token, SOON, NULL));
    const event_t *step = expect_event(&steps, PINFOLD_RECIPE_EVENT_TASK_PROGRESS);
    EXPECT(strcmp(step->payload, "half") == 0 && strcmp(step->worker, "w") == 0);
    EXPECT_OK(pinfold_task_queue_ignore(other, following, SOON, NULL));

    complete(again);
    const event_t *end = expect_event(&results, PINFOLD_RECIPE_EVENT_TASK_COMPLETED);
    EXPECT(strcmp(end->task, task) == 0 && strcmp(end->payload, "done") == 0);
    free(task);
}

static void test_pause_and_resume(void)
{
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_task_queue_pause(other, ROOT, SOON, NULL));
    EXPECT_OK(pinfold_task_queue_is_paused(client, ROOT, SOON, &reply));
    EXPECT(number_of(reply) == 1);
    EXPECT_OK(pinfold_task_queue_resume(other, ROOT, SOON, NULL));
    EXPECT_OK(pinfold_task_queue_is_paused(client, ROOT, SOON, &reply));
    EXPECT(number_of(reply) == 0);

    EXPECT_OK(pinfold_task_queue_pause_worker(other, ROOT, "w", SOON, NULL));
    /* Pausing is asynchronous, so the worker could still receive a task. We drain the worker, which
     * waits until the pause has taken effect. */
    EXPECT_OK(pinfold_task_queue_drain_worker(other, ROOT, "w", SOON, NULL));
    char *task = submit("two");
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT,
                  pinfold_task_queue_result(other, ROOT, task, SHORT_WAIT, NULL));
    EXPECT(!tally_take(&assigned.ready, 0));
    EXPECT_OK(pinfold_task_queue_resume_worker(other, ROOT, "w", SOON, NULL));
    const event_t *held = expect_event(&assigned, PINFOLD_RECIPE_EVENT_ASSIGNED);
    EXPECT(strcmp(held->task, task) == 0);
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT,
                  pinfold_task_queue_drain_worker(other, ROOT, "w", SHORT_WAIT, NULL));
    complete(held);
    EXPECT_OK(pinfold_task_queue_drain_worker(other, ROOT, "w", SOON, NULL));
    EXPECT_OK(pinfold_task_queue_resume_worker(other, ROOT, "w", SOON, NULL));
    expect_event(&results, PINFOLD_RECIPE_EVENT_TASK_COMPLETED);
    free(task);
}

static void on_drained(void *user_data, const pinfold_reply_t *reply)
{
    EXPECT_OK(pinfold_reply_status(reply));
    tally_post(user_data);
}

/* A draining worker stops only after it has finished its current task. */
static void test_drain_worker(void)
{
    char *task = submit("three");
    const event_t *held = expect_event(&assigned, PINFOLD_RECIPE_EVENT_ASSIGNED);
    tally_t left;
    tally_init(&left);
    EXPECT_OK(pinfold_worker_drain_async(client, worker, on_drained, &left, NULL));
    char *later = submit("four");
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT,
                  pinfold_task_queue_result(other, ROOT, later, SHORT_WAIT, NULL));
    EXPECT(!tally_take(&left, 0));
    complete(held);
    tally_wait(&left);
    expect_event(&results, PINFOLD_RECIPE_EVENT_TASK_COMPLETED);
    pinfold_reply_t *reply;
    pinfold_counts_t counts;
    EXPECT_OK(pinfold_task_queue_counts(other, ROOT, SOON, &reply));
    EXPECT(pinfold_reply_counts(reply, &counts) == 1);
    EXPECT(counts.workers == 0 && counts.waiting == 1 && counts.done == 3);
    EXPECT_OK(pinfold_reply_free(reply));

    EXPECT_OK(pinfold_task_queue_cancel(other, ROOT, later, "no workers left", SOON, NULL));
    const event_t *dead = expect_event(&results, PINFOLD_RECIPE_EVENT_TASK_DEAD);
    EXPECT(strcmp(dead->task, later) == 0 && strstr(dead->reason, "no workers left") != NULL);
    free(task);
    free(later);
}

static void test_forget(void)
{
    const int64_t any_age = 0;
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_task_queue_forget_results(other, ROOT, 3600000, SOON, &reply));
    EXPECT(number_of(reply) == 0);
    EXPECT_OK(pinfold_task_queue_forget_results(other, ROOT, any_age, SOON, &reply));
    EXPECT(number_of(reply) == 3);
    EXPECT_OK(pinfold_task_queue_forget_dead(other, ROOT, any_age, SOON, &reply));
    EXPECT(number_of(reply) == 1);
}

/* Tasks that are submitted together get ascending IDs, even if the submission also creates the
 * queue. */
static void test_batch_order(void)
{
    pinfold_bytes_t tasks[1025];
    for (size_t i = 0; i < 1025; i++)
        tasks[i] = (pinfold_bytes_t){"x", 1};
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_task_queue_submit_many(client, "/c-new", tasks, 1025, NULL, SOON, &reply));
    for (size_t i = 1; i < 1025; i++)
        EXPECT(strcmp(pinfold_reply_path_at(reply, i - 1), pinfold_reply_path_at(reply, i)) < 0);
    EXPECT_OK(pinfold_reply_free(reply));
}

/* Delays are measured with the server's clock, even if the client's clock is hours off. */
static void test_delay_uses_server_clock(void)
{
    pinfold_submit_options_t options;
    EXPECT_OK(pinfold_submit_options_init(&options, sizeof options));
    options.delay_ms = 100;
    options.schedule_to_start_ms = 60000;
    for (int direction = 1; direction >= -1; direction -= 2) {
        EXPECT_OK(pinfold_server_step_clock(test_server, direction * 2 * 3600000));
        pinfold_client_t *late = connect_to(pinfold_server_address(test_server));
        pinfold_reply_t *reply;
        EXPECT_OK(pinfold_task_queue_submit(late, "/c-late", "", 0, &options, SOON, NULL));
        EXPECT_OK(pinfold_task_queue_claim(late, "/c-late", "w", NULL, 0, NULL, SOON, &reply));
        EXPECT_OK(pinfold_claim_complete(late, recipe_of(reply), "", 0, SOON, NULL));
        EXPECT_OK(pinfold_client_free(late));
    }
}

int main(int argc, char **argv)
{
    const char *hosts = start_server(argc, argv);
    client = connect_to(hosts);
    other = connect_to(hosts);
    test_batch_order();
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_master_start(other, ROOT, "m", 3, LEAST_LOADED, 0, 0, NULL, SOON, NULL));
    pinfold_listener_t on_end = listen_for(&results);
    EXPECT_OK(pinfold_task_queue_results(other, ROOT, &on_end, SOON, NULL));
    pinfold_listener_t on_task = listen_for(&assigned);
    EXPECT_OK(pinfold_worker_start(client, ROOT, "w", 1, NULL, 0, &on_task, SOON, &reply));
    worker = recipe_of(reply);
    test_progress_and_result();
    test_pause_and_resume();
    test_drain_worker();
    test_forget();
    EXPECT_OK(pinfold_client_free(client));
    EXPECT_OK(pinfold_client_free(other));
    EXPECT(atomic_load(&released) == 3);
    if (test_server != NULL)
        test_delay_uses_server_clock();
    stop_server();
    return 0;
}
