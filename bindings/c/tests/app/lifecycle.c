/* Tests how an App's worker stops, and the errors for invalid calls. */

#include "jobs.h"

#include <signal.h>

static tally_t started;
static atomic_bool has_returned;
static pinfold_attempt_t *_Atomic last_attempt;

static pinfold_status_t linger(void *user_data, pinfold_attempt_t *attempt)
{
    last_attempt = attempt;
    tally_post(&started);
    usleep(200000);
    has_returned = true;
    return PINFOLD_OK;
}

static void *work(void *app)
{
    EXPECT_OK(pinfold_app_work(app, 1));
    return NULL;
}

static pinfold_app_t *create_app(const char *hosts, const char *root)
{
    pinfold_client_options_t client = options_for(hosts);
    pinfold_app_options_t options;
    EXPECT_OK(pinfold_app_options_init(&options, sizeof options));
    options.client = &client;
    options.abilities = (const char *[]){"gpu"};
    options.ability_count = 1;
    pinfold_app_t *app;
    EXPECT_OK(pinfold_app_new(root, &options, &app));
    EXPECT_OK(pinfold_app_task(app, "linger", linger, NULL));
    return app;
}

static void test_signal_lets_the_handler_finish(const char *hosts)
{
    pinfold_app_t *app = create_app(hosts, "/signal");
    pinfold_submit_options_t options = submit_options();
    options.needs = (const char *[]){"gpu"};
    options.need_count = 1;
    pinfold_job_t *job = submit_with(app, "linger", "[]", &options);
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT, pinfold_job_result(job, 1, NULL));
    EXPECT_MESSAGE("did not finish within 0.001 s: no ");

    pthread_t worker;
    EXPECT(pthread_create(&worker, NULL, work, app) == 0);
    tally_wait(&started);
    raise(SIGTERM);
    EXPECT(pthread_join(worker, NULL) == 0);
    expect_result(job, "null");
    EXPECT(signal(SIGTERM, SIG_DFL) == SIG_DFL);
    EXPECT_OK(pinfold_app_free(app));
}

static pinfold_app_t *_Atomic interrupted_app;
static _Atomic pinfold_status_t interrupted_status;

static void free_interrupted_app(int signal)
{
    interrupted_status = pinfold_app_free(interrupted_app);
}

static void test_free_waits_for_the_handler(const char *hosts)
{
    pinfold_app_t *app = create_app(hosts, "/free");
    pinfold_job_t *job = submit(app, "linger", "[]");
    pthread_t worker;
    has_returned = false;
    EXPECT(pthread_create(&worker, NULL, work, app) == 0);
    tally_wait(&started);
    /* An exit handler runs on the worker's thread in this way if a signal handler calls exit. */
    interrupted_app = app;
    signal(SIGUSR1, free_interrupted_app);
    EXPECT(pthread_kill(worker, SIGUSR1) == 0);
    while (interrupted_status == PINFOLD_OK)
        usleep(1000);
    EXPECT(interrupted_status == PINFOLD_ERR_WOULD_DEADLOCK);
    EXPECT_OK(pinfold_app_free(app));
    EXPECT(has_returned);
    EXPECT(pthread_join(worker, NULL) == 0);
    EXPECT_STATUS(PINFOLD_ERR_CLOSED, pinfold_job_result(job, SOON, NULL));
    EXPECT_OK(pinfold_job_free(job));
}

static void test_job_cannot_connect_after_its_app_is_freed(const char *hosts)
{
    pinfold_app_t *app = create_app(hosts, "/unused");
    pinfold_job_t *job;
    EXPECT_OK(pinfold_app_job(app, "t-0000000001", &job));
    EXPECT_OK(pinfold_app_free(app));
    EXPECT_STATUS(PINFOLD_ERR_CLOSED, pinfold_job_cancel(job, SOON, NULL));
    EXPECT_OK(pinfold_job_free(job));
}

static void test_without_a_server(void)
{
    pinfold_app_t *app = create_app("127.0.0.1:1", "/absent");
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT, pinfold_app_submit(app, "linger", NULL, NULL, 10, NULL));
    EXPECT_OK(pinfold_app_stop(app));
    EXPECT_OK(pinfold_app_work(app, 1));
    EXPECT_OK(pinfold_app_free(app));
}

static void test_invalid_arguments(const char *hosts)
{
    const pinfold_status_t error = PINFOLD_ERR_INVALID_ARGUMENT;
    pinfold_app_t *app = create_app(hosts, "/invalid"), *other;
    EXPECT_STATUS(error, pinfold_app_new("shop", NULL, &other));
    EXPECT(other == NULL);
    EXPECT_STATUS(error, pinfold_app_new("", NULL, &other));
    EXPECT_STATUS(error, pinfold_app_new("/shop", NULL, NULL));
    pinfold_app_options_t options = {.size = sizeof options, .reserved = 7};
    EXPECT_STATUS(error, pinfold_app_new("/shop", &options, &other));
    EXPECT_MESSAGE("options.reserved is 7");
    EXPECT_STATUS(error, pinfold_app_task(app, "linger", linger, NULL));
    EXPECT_STATUS(error, pinfold_app_task(app, "", linger, NULL));
    EXPECT_MESSAGE("task name has 0 bytes, but must have 1 to 255");
    EXPECT_STATUS(error, pinfold_app_task(app, "none", NULL, NULL));
    EXPECT_STATUS(error, pinfold_app_work(app, 0));

    pinfold_job_t *job;
    pinfold_json_t *args = pinfold_json_new();
    EXPECT_STATUS(error, pinfold_app_submit(app, "linger", args, NULL, SOON, &job));
    EXPECT_MESSAGE("args is an object, but must be an array");
    EXPECT_STATUS(error, pinfold_app_job(app, "17", &job));
    EXPECT_OK(pinfold_app_job(app, "t-0000000017", &job));
    EXPECT_STATUS(PINFOLD_ERR_NO_NODE, pinfold_job_cancel(job, SOON, NULL));
    other = create_app(hosts, "/other");
    EXPECT_OK(pinfold_json_set(args, "", "[]", 2));
    EXPECT_OK(pinfold_json_set_output(args, "/0", job));
    EXPECT_STATUS(error, pinfold_app_submit(other, "linger", args, NULL, SOON, NULL));
    EXPECT_MESSAGE("another App's queue");
    EXPECT_OK(pinfold_job_free(job));
    EXPECT_OK(pinfold_json_free(args));
    EXPECT_OK(pinfold_app_free(other));
    EXPECT_OK(pinfold_app_free(app));
}

/* Each handle is NULL, freed or of another type. */
static void test_invalid_handle(void *handle)
{
    const pinfold_status_t error = PINFOLD_ERR_INVALID_HANDLE;
    pinfold_job_t *job;
    pinfold_json_t *json;
    EXPECT_STATUS(error, pinfold_app_task(handle, "a", linger, NULL));
    EXPECT_STATUS(error, pinfold_app_work(handle, 1));
    EXPECT_STATUS(error, pinfold_app_stop(handle));
    EXPECT_STATUS(error, pinfold_app_submit(handle, "a", NULL, NULL, SOON, NULL));
    EXPECT_STATUS(error, pinfold_app_job(handle, "t-1", &job));
    EXPECT_STATUS(handle == NULL ? PINFOLD_OK : error, pinfold_app_free(handle));
    EXPECT(pinfold_attempt_args(handle) == NULL && pinfold_attempt_result(handle) == NULL);
    EXPECT(pinfold_attempt_info(handle) == NULL && pinfold_attempt_wait_cancelled(handle, SOON));
    EXPECT_STATUS(error, pinfold_attempt_check_args(handle, ""));
    EXPECT_STATUS(error, pinfold_attempt_report(handle, "1"));
    EXPECT_STATUS(error, pinfold_attempt_fail(handle, "a", 0));
    EXPECT(*pinfold_job_id(handle) == '\0');
    EXPECT_STATUS(error, pinfold_job_result(handle, SOON, NULL));
    EXPECT_STATUS(error, pinfold_job_info(handle, SOON, &json));
    EXPECT_STATUS(error, pinfold_job_cancel(handle, SOON, NULL));
}

static void test_spellings_of_one_queue_share_their_jobs(const char *hosts)
{
    char repeated[256];
    snprintf(repeated, sizeof repeated, "%s,%s", hosts, hosts);
    pinfold_app_t *app = create_app(hosts, "/spelling");
    pinfold_app_t *same = create_app(repeated, "/spelling");
    pinfold_app_t *other = create_app(hosts, "/elsewhere");
    pinfold_job_t *input = submit(app, "linger", "[]");
    pinfold_json_t *args = parse("[]");
    EXPECT_OK(pinfold_json_set_output(args, "/0", input));
    EXPECT_OK(pinfold_app_submit(same, "linger", args, NULL, SOON, NULL));
    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT,
                  pinfold_app_submit(other, "linger", args, NULL, SOON, NULL));
    EXPECT_MESSAGE("task linger: job t-0000000000 in /spelling belongs to another App's queue; "
                   "a job can only depend on jobs in /elsewhere on the same servers");

    EXPECT_OK(pinfold_job_cancel(input, SOON, NULL));
    EXPECT_STATUS(PINFOLD_ERR_TASK_FAILED, pinfold_job_result(input, SOON, NULL));
    EXPECT(strcmp(pinfold_last_message(), "job t-0000000000 of task linger was cancelled") == 0);
    EXPECT_OK(pinfold_json_free(args));
    EXPECT_OK(pinfold_job_free(input));
    EXPECT_OK(pinfold_app_free(other));
    EXPECT_OK(pinfold_app_free(same));
    EXPECT_OK(pinfold_app_free(app));
}

int main(int argc, char **argv)
{
    tally_init(&started);
    const char *hosts = start_server(argc, argv);
    test_signal_lets_the_handler_finish(hosts);
    test_free_waits_for_the_handler(hosts);
    test_job_cannot_connect_after_its_app_is_freed(hosts);
    test_without_a_server();
    test_invalid_arguments(hosts);
    test_spellings_of_one_queue_share_their_jobs(hosts);
    test_invalid_handle(NULL);
    test_invalid_handle(last_attempt);
    pinfold_json_t *other_type = pinfold_json_new();
    test_invalid_handle(other_type);
    EXPECT_OK(pinfold_json_free(other_type));
    stop_server();
    return 0;
}
