/* Tests the handlers of an App, once on a worker in this process and once under `pinfold work
 * --exec`, which runs this program with the argument `child`. */

#include "jobs.h"
#include "supervisor.h"

static pinfold_app_t *app;

static pinfold_status_t add(void *user_data, pinfold_attempt_t *attempt)
{
    int64_t x, y;
    pinfold_json_integer(pinfold_attempt_args(attempt), "/0", &x);
    pinfold_json_integer(pinfold_attempt_args(attempt), "/1", &y);
    return pinfold_json_set_integer(pinfold_attempt_result(attempt), "", x + y);
}

static pinfold_status_t checked(void *user_data, pinfold_attempt_t *attempt)
{
    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT, pinfold_attempt_check_args(attempt, "x"));
    pinfold_status_t status = pinfold_attempt_check_args(attempt, "s|i");
    if (status != PINFOLD_OK)
        return status;
    int64_t number;
    if (pinfold_json_integer(pinfold_attempt_args(attempt), "/1", &number) != PINFOLD_OK)
        number = 7;
    return pinfold_json_set_integer(pinfold_attempt_result(attempt), "", number);
}

/* Returns its argument, which may be an integer or a string. */
static pinfold_status_t either(void *user_data, pinfold_attempt_t *attempt)
{
    const pinfold_json_t *args = pinfold_attempt_args(attempt);
    if (pinfold_json_integer(args, "/0", NULL) != PINFOLD_OK)
        pinfold_json_text(args, "/0", NULL);
    return pinfold_json_set_copy(pinfold_attempt_result(attempt), "", args, "/0");
}

/* Returns the name of the first field of an object, as bytes. */
static pinfold_status_t first_key(void *user_data, pinfold_attempt_t *attempt)
{
    const pinfold_json_t *args = pinfold_attempt_args(attempt);
    size_t length;
    const uint8_t *value = pinfold_json_bytes(args, "/0/z", &length);
    EXPECT(length == 2 && value[0] == 255 && value[1] == 0);
    const char *key = pinfold_json_key(args, "/0", 0, &length);
    return pinfold_json_set_bytes(pinfold_attempt_result(attempt), "", key, length);
}

static pinfold_status_t describe(void *user_data, pinfold_attempt_t *attempt)
{
    const pinfold_json_t *info = pinfold_attempt_info(attempt);
    EXPECT(integer_at(info, "/token") > 0 && integer_at(info, "/submitted_at_ms") > 0);
    EXPECT(integer_at(info, "/max_attempts") == 3 && user_data == &app);
    EXPECT(strncmp(pinfold_json_text(info, "/id", NULL), "t-", 2) == 0);
    EXPECT_STATUS(PINFOLD_ERR_WOULD_DEADLOCK, pinfold_app_free(app));
    EXPECT_STATUS(PINFOLD_ERR_INVALID_STATE, pinfold_app_task(app, "late", add, NULL));
    EXPECT_STATUS(PINFOLD_ERR_INVALID_STATE, pinfold_app_work(app, 1));
    return pinfold_json_set_copy(pinfold_attempt_result(attempt), "", info, "/metadata");
}

/* Fails with its argument as `retry_ms`. */
static pinfold_status_t fail(void *user_data, pinfold_attempt_t *attempt)
{
    int64_t retry_ms = integer_at(pinfold_attempt_args(attempt), "/0");
    return pinfold_attempt_fail(attempt, "caf\xe9", retry_ms);
}

/* Misbehaves in the way that its argument selects. */
static pinfold_status_t misbehave(void *user_data, pinfold_attempt_t *attempt)
{
    pinfold_json_t *result = pinfold_attempt_result(attempt);
    switch (integer_at(pinfold_attempt_args(attempt), "/0")) {
    case 0:
        return 42;
    case 1:
        pinfold_json_set_text(result, "", "\xff");
        return PINFOLD_OK;
    case 2:
        for (int i = 0; i < 2000; i++) {
            char pointer[16], text[1000] = {0};
            snprintf(pointer, sizeof pointer, "/%d", i);
            pinfold_json_set_text(result, pointer, memset(text, 'x', sizeof text - 1));
        }
        return PINFOLD_OK;
    case 3:
        pinfold_json_free(result);
        return PINFOLD_OK;
    case 4:
        pinfold_json_free((pinfold_json_t *)pinfold_attempt_args(attempt));
        return PINFOLD_OK;
    case 5:
        pinfold_json_set_integer(result, NULL, 1);
        return PINFOLD_OK;
    default:
        pinfold_json_integer(pinfold_attempt_args(attempt), NULL, NULL);
        return PINFOLD_OK;
    }
}

/* The worker's thread blocks only SIGUSR1. The shell needs SIGCHLD. */
static pinfold_status_t run_shell(void *user_data, pinfold_attempt_t *attempt)
{
    sigset_t mask;
    EXPECT(pthread_sigmask(SIG_BLOCK, NULL, &mask) == 0);
    EXPECT(sigismember(&mask, SIGUSR1) && !sigismember(&mask, SIGTERM));
    return system("sleep 0.01 & wait");
}

static pinfold_status_t wait_for_cancellation(void *user_data, pinfold_attempt_t *attempt)
{
    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT, pinfold_attempt_report(attempt, "half"));
    pinfold_job_t *endless = submit(app, "undefined", "[]");
    EXPECT_OK(pinfold_attempt_report(attempt, "{\"page\": 3}"));
    EXPECT_STATUS(PINFOLD_ERR_CLAIM_LOST, pinfold_job_result(endless, PINFOLD_FOREVER, NULL));
    EXPECT_OK(pinfold_job_free(endless));
    EXPECT(pinfold_attempt_wait_cancelled(attempt, PINFOLD_FOREVER));
    EXPECT_STATUS(PINFOLD_ERR_CLAIM_LOST, pinfold_attempt_report(attempt, "4"));
    pinfold_submit_options_t options = submit_options();
    options.key = "cancelled";
    return pinfold_job_free(submit_with(app, "add", "[20, 3]", &options));
}

static pinfold_status_t delegate(void *user_data, pinfold_attempt_t *attempt)
{
    pinfold_job_t *job = submit(app, "add", "[5, 6]");
    EXPECT_OK(pinfold_json_set_output(pinfold_attempt_result(attempt), "", job));
    return pinfold_job_free(job);
}

static void test_arguments(void)
{
    expect_result(submit(app, "add", "[1, 2]"), "3");
    expect_failure(submit(app, "add", "[1, \"2\"]"), 1, "expected a 64-bit integer at \"/1\"");
    expect_failure(submit(app, "add", "[1]"), 1, "there is no value at \"/1\"");
    expect_result(submit(app, "checked", "[\"a\"]"), "7");
    expect_result(submit(app, "checked", "[\"a\", 8]"), "8");
    expect_failure(submit(app, "checked", "[1]"), 1, "argument 1 is a number, but must be a str");
    expect_failure(submit(app, "checked", "[]"), 1, "argument 1 is missing");
    expect_failure(submit(app, "checked", "[\"a\", 1, 2]"), 1, "too many arguments");
    expect_result(submit(app, "either", "[\"a\\n\"]"), "\"a\\n\"");

    pinfold_submit_options_t options = submit_options();
    options.metadata = (const char *[]){"request=r-17"};
    options.metadata_count = 1;
    expect_result(submit_with(app, "describe", "[]", &options), "{\"request\":\"r-17\"}");
}

static void test_failures(void)
{
    expect_failure(submit(app, "fail", "[-2]"), 3, "caf\xef\xbf\xbd");
    expect_failure(submit(app, "fail", "[-3]"), 1, "caf");
    expect_failure(submit(app, "fail", "[-1]"), 3, "retry_ms is -1");
    pinfold_job_t *delayed = submit(app, "fail", "[3600000]");
    wait_for_info(delayed, "\"state\":\"delayed\"");
    EXPECT_OK(pinfold_job_free(delayed));
    expect_failure(submit(app, "misbehave", "[0]"), 3, "returned status 42");
    expect_failure(submit(app, "misbehave", "[1]"), 1, "invalid result: text is not valid UTF-8");
    expect_failure(submit(app, "misbehave", "[2]"), 1, "the limit is 1000000");
    expect_failure(submit(app, "misbehave", "[3]"), 1, "invalid result: the handler has freed");
    expect_failure(submit(app, "misbehave", "[4]"), 1, "invalid arguments: the handler has freed");
    expect_failure(submit(app, "misbehave", "[5]"), 1, "invalid result: pointer is NULL");
    expect_failure(submit(app, "misbehave", "[6]"), 1, "invalid arguments: pointer is NULL");
}

static void test_cancellation(void)
{
    pinfold_job_t *job = submit(app, "wait", "[]");
    wait_for_info(job, "\"progress\":{\"page\":3}");
    int32_t is_cancelled;
    EXPECT_OK(pinfold_job_cancel(job, SOON, &is_cancelled));
    EXPECT(is_cancelled);
    EXPECT_STATUS(PINFOLD_ERR_TASK_FAILED, pinfold_job_result(job, SOON, NULL));
    EXPECT_MESSAGE("was cancelled");
    EXPECT_OK(pinfold_job_cancel(job, SOON, &is_cancelled));
    EXPECT(!is_cancelled);

    /* The handler submits its second job once it has seen the cancellation. */
    char id[32];
    snprintf(id, sizeof id, "t-%010d", atoi(pinfold_job_id(job) + 2) + 2);
    EXPECT_OK(pinfold_job_free(job));
    EXPECT_OK(pinfold_app_job(app, id, &job));
    while (pinfold_job_result(job, SOON, NULL) == PINFOLD_ERR_NO_NODE)
        continue;
    expect_result(job, "23");
    pinfold_submit_options_t options = submit_options();
    options.key = "cancelled";
    expect_result(submit_with(app, "add", "[0, 0]", &options), "23");
    expect_result(submit_with(app, "either", "[0]", &options), "0");
}

static void test_outputs(void)
{
    pinfold_job_t *first = submit(app, "delegate", "[]"), *second;
    pinfold_json_t *args = parse("[]");
    EXPECT_OK(pinfold_json_set_output(args, "/-", first));
    EXPECT_OK(pinfold_json_set_copy(args, "/-", args, "/0"));
    EXPECT_OK(pinfold_app_submit(app, "add", args, NULL, SOON, &second));
    expect_result(second, "22");
    EXPECT_OK(pinfold_json_set_integer(args, "/0", 1));
    EXPECT_OK(pinfold_app_submit(app, "add", args, NULL, SOON, &second));
    expect_result(second, "12");
    expect_result(first, "11");
    EXPECT_OK(pinfold_json_free(args));
}

static void test_all(void)
{
    test_arguments();
    test_failures();
    test_cancellation();
    test_outputs();
    expect_result(submit(app, "first_key", "[{\"z\": \"/wA=\", \"a\": \"?\"}]"), "\"YQ==\"");
    expect_result(submit(app, "shell", "[]"), "null");
}

static void create_app(const char *root)
{
    EXPECT_OK(pinfold_app_new(root, NULL, &app));
    const struct {
        const char *name;
        pinfold_handler_fn handler;
    } tasks[] = {{"add", add},           {"checked", checked},
                 {"either", either},     {"describe", describe},
                 {"fail", fail},         {"misbehave", misbehave},
                 {"delegate", delegate}, {"wait", wait_for_cancellation},
                 {"shell", run_shell},   {"first_key", first_key}};
    for (size_t i = 0; i < sizeof tasks / sizeof *tasks; i++)
        EXPECT_OK(pinfold_app_task(app, tasks[i].name, tasks[i].handler, &app));
}

static void *work(void *unused)
{
    sigset_t mask;
    EXPECT(sigemptyset(&mask) == 0 && sigaddset(&mask, SIGUSR1) == 0);
    EXPECT(pthread_sigmask(SIG_BLOCK, &mask, NULL) == 0);
    EXPECT_OK(pinfold_app_work(app, 4));
    return NULL;
}

int main(int argc, char **argv)
{
    if (argc > 1) {
        create_app("/supervised");
        work(NULL);
        return pinfold_app_free(app);
    }
    setenv("PINFOLD_HOSTS", start_server(1, NULL), 1);
    pthread_t worker;
    create_app("/local");
    EXPECT(pthread_create(&worker, NULL, work, NULL) == 0);
    test_all();
    EXPECT_OK(pinfold_app_free(app));
    EXPECT(pthread_join(worker, NULL) == 0);

    supervisor_t supervisor = supervise(argv[0], "-p 1 -c 4 -- child");
    EXPECT_OK(pinfold_app_new("/supervised", NULL, &app));
    test_all();
    EXPECT_OK(pinfold_app_free(app));
    stop_supervisor(supervisor);
    stop_server();
    return 0;
}
