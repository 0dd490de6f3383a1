/* Tests the ways in which a task can fail. The cases are a hanging handler, a handler that kills
 * its process, an oversized payload or result, and a queue that denies access. Each failure must be
 * reported with its reason. A worker must keep running after a failure, unless its process was
 * killed. */

#include "../events.h"
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>

#define ROOT "/c-bad"
#define LEAST_LOADED PINFOLD_ASSIGNMENT_STRATEGY_LEAST_LOADED
#define OVERSIZED 1000001

static tally_t handler_started, handler_resume;
static char too_large[OVERSIZED];

static char *submit(pinfold_client_t *client, const char *payload, int64_t start_to_close_ms)
{
    pinfold_submit_options_t options;
    EXPECT_OK(pinfold_submit_options_init(&options, sizeof options));
    options.max_attempts = 1;
    options.start_to_close_ms = start_to_close_ms;
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_task_queue_submit(client, ROOT, payload, strlen(payload), &options, SOON,
                                        &reply));
    char *task = strdup(pinfold_reply_task(reply));
    EXPECT_OK(pinfold_reply_free(reply));
    return task;
}

/* Waits until `task` fails with a message that contains `reason`, then frees `task`. */
static void expect_dead(pinfold_client_t *client, char *task, const char *reason)
{
    EXPECT_STATUS(PINFOLD_ERR_TASK_FAILED,
                  pinfold_task_queue_result(client, ROOT, task, SOON, NULL));
    EXPECT(strstr(pinfold_last_message(), reason) != NULL);
    EXPECT(strstr(pinfold_last_message(), task) != NULL);
    free(task);
}

static void on_task(void *user_data, const pinfold_recipe_event_t *event)
{
    pinfold_client_t *client = user_data;
    if (event->kind != PINFOLD_RECIPE_EVENT_ASSIGNED)
        return;
    const char *result = "", *payload = (const char *)event->payload;
    size_t length = 0;
    pinfold_status_t expected = PINFOLD_OK;
    if (memcmp(payload, "hang", 4) == 0) {
        tally_post(&handler_started);
        tally_wait(&handler_resume);
        expected = PINFOLD_ERR_CLAIM_LOST;
    } else if (memcmp(payload, "much", 4) == 0) {
        result = too_large;
        length = OVERSIZED;
        expected = PINFOLD_ERR_INVALID_ARGUMENT;
    }
    EXPECT_STATUS(expected, pinfold_worker_complete(client, event->recipe, event->task, result,
                                                    length, event->token, SOON, NULL));
}

static uint64_t start_worker(pinfold_client_t *client, const char *id, uint32_t capacity)
{
    pinfold_listener_t listener = {on_task, client, count_release};
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_worker_start(client, ROOT, id, capacity, NULL, 0, &listener, SOON, &reply));
    return recipe_of(reply);
}

/* Waits until `worker` completes `task` on the first attempt, then frees `task`. */
static void expect_done(pinfold_client_t *client, char *task, const char *worker)
{
    pinfold_reply_t *result;
    EXPECT_OK(pinfold_task_queue_result(client, ROOT, task, SOON, &result));
    EXPECT(strcmp(pinfold_reply_worker(result), worker) == 0);
    EXPECT(pinfold_reply_attempt(result) == 1);
    EXPECT_OK(pinfold_reply_free(result));
    free(task);
}

/* Tests a worker whose handler hangs past its deadline. The worker's queued tasks must move to
 * another worker, and new tasks must be assigned to the other worker too. */
static void test_hanging_handler(pinfold_client_t *client, pinfold_client_t *other)
{
    tally_init(&handler_started);
    tally_init(&handler_resume);
    char *hung = submit(other, "hang", 500);
    tally_wait(&handler_started);
    char *queued = submit(other, "good", 0);
    expect_dead(other, hung, "not done within 500 ms");
    uint64_t spare = start_worker(other, "x", 1);
    expect_done(other, queued, "x");
    expect_done(other, submit(other, "good", 0), "x");
    EXPECT_OK(pinfold_worker_stop(other, spare, SOON, NULL));
    tally_post(&handler_resume);
    expect_done(client, submit(other, "good", 0), "w");
}

static void test_handler_failures(pinfold_client_t *client, pinfold_client_t *other)
{
    uint64_t worker = start_worker(client, "w", 2);
    test_hanging_handler(client, other);
    expect_dead(other, submit(other, "much", 0), "has 1000001 bytes, the limit is 1000000");
    expect_done(other, submit(other, "good", 0), "w");
    EXPECT_OK(pinfold_worker_stop(client, worker, SOON, NULL));

    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT,
                  pinfold_task_queue_submit(other, ROOT, too_large, OVERSIZED, NULL, SOON, NULL));
    EXPECT(strstr(pinfold_last_message(), "1000001 bytes") != NULL);
}

static void kill_on_task(void *user_data, const pinfold_recipe_event_t *event)
{
    (void)user_data;
    if (event->kind == PINFOLD_RECIPE_EVENT_ASSIGNED)
        raise(SIGKILL);
}

/* The entry point of the child process, which runs a worker that is killed by its first task. */
static int run_victim(const char *hosts)
{
    pinfold_client_options_t options = options_for(hosts);
    options.session_timeout_ms = 4000;
    pinfold_client_t *client;
    EXPECT_OK(pinfold_client_connect(&options, &client));
    pinfold_listener_t listener = {kill_on_task, NULL, NULL};
    EXPECT_OK(pinfold_worker_start(client, ROOT, "victim", 1, NULL, 0, &listener, SOON, NULL));
    alarm(60);
    pause();
    return 1;
}

/* When a worker is killed, its task moves to another worker and the attempt is counted. */
static void test_killed_worker(pinfold_client_t *client, const char *program, const char *hosts)
{
    extern char **environ;
    char *arguments[] = {(char *)(uintptr_t)program, (char *)(uintptr_t)hosts, "victim", NULL};
    pinfold_reply_t *reply;
    /* The start of a task with a limit is recorded before its handler runs. */
    pinfold_submit_options_t options;
    EXPECT_OK(pinfold_submit_options_init(&options, sizeof options));
    options.limit_key = "victim";
    options.max_running = 1;
    EXPECT_OK(pinfold_task_queue_submit(client, ROOT, "good", 4, &options, SOON, &reply));
    pid_t child;
    EXPECT(posix_spawn(&child, program, NULL, NULL, arguments, environ) == 0);
    int status;
    EXPECT(waitpid(child, &status, 0) == child);
    EXPECT(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);

    start_worker(client, "successor", 1);
    pinfold_reply_t *result;
    EXPECT_OK(pinfold_task_queue_result(client, ROOT, pinfold_reply_task(reply), SOON, &result));
    EXPECT(strcmp(pinfold_reply_worker(result), "successor") == 0);
    EXPECT(pinfold_reply_attempt(result) == 2);
    EXPECT_OK(pinfold_reply_free(result));
    EXPECT_OK(pinfold_reply_free(reply));
}

/* Asserts that a call failed with NO_AUTH. The error must name the protected znode or one of its
 * descendants. */
static void expect_no_auth(pinfold_status_t status)
{
    EXPECT_STATUS(PINFOLD_ERR_NO_AUTH, status);
    EXPECT(strncmp(pinfold_last_path(), "/c-closed", 9) == 0);
    EXPECT(strstr(pinfold_last_message(), "/c-closed") != NULL);
}

static void test_access_denied(pinfold_client_t *client)
{
    pinfold_acl_t readable = {PINFOLD_PERM_READ, "world", "anyone"};
    EXPECT_OK(pinfold_client_create(client, "/c-closed", "", 0, PINFOLD_CREATE_MODE_PERSISTENT,
                                    &readable, 1, SOON, NULL));
    events_t events;
    pinfold_listener_t listener = listen_for(&events);
    expect_no_auth(pinfold_task_queue_submit(client, "/c-closed", "", 0, NULL, SOON, NULL));
    expect_no_auth(pinfold_task_queue_claim(client, "/c-closed", "w", NULL, 0, NULL, SOON, NULL));
    expect_no_auth(pinfold_worker_start(client, "/c-closed", "w", 1, NULL, 0, &listener, SOON,
                                        NULL));
    expect_no_auth(pinfold_master_start(client, "/c-closed", "m", 1, LEAST_LOADED, 0, 0, NULL,
                                        SOON, NULL));
    expect_no_auth(pinfold_lock_acquire(client, "/c-closed/lock", NULL, 0,
                                        PINFOLD_LOCK_LAYOUT_PINFOLD, -1, NULL, SOON, NULL));
}

int main(int argc, char **argv)
{
    if (argc == 3)
        return run_victim(argv[1]);
    const char *hosts = start_server(argc, argv);
    pinfold_client_t *client = connect_to(hosts);
    pinfold_client_t *other = connect_to(hosts);
    EXPECT_OK(pinfold_master_start(other, ROOT, "m", 3, LEAST_LOADED, 0, 0, NULL, SOON, NULL));
    test_handler_failures(client, other);
    test_killed_worker(client, argv[0], hosts);
    test_access_denied(client);
    EXPECT_OK(pinfold_client_free(client));
    EXPECT_OK(pinfold_client_free(other));
    EXPECT(atomic_load(&released) == 4);
    stop_server();
    return 0;
}
