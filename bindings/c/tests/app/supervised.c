/* Tests `pinfold work --exec` with handlers that crash, hang or exhaust memory, and with programs
 * that are not workers. The supervisor runs this program with the path of a ledger. */

#include "jobs.h"
#include "supervisor.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/time.h>

#define ROOT "/c-supervised"

/* Each entry of HAZARDS occurs twice. */
enum { JOBS = 200, HAZARD_EVERY = 20 };

/* A file to which each healthy job appends its number. */
static int ledger;

static pinfold_status_t healthy(void *user_data, pinfold_attempt_t *attempt)
{
    int64_t number = integer_at(pinfold_attempt_args(attempt), "/0");
    return write(ledger, &number, sizeof number) != sizeof number;
}

static pinfold_status_t crash(void *user_data, pinfold_attempt_t *attempt)
{
    signal(SIGSEGV, SIG_DFL);
    return raise(SIGSEGV);
}

static pinfold_status_t hang(void *user_data, pinfold_attempt_t *attempt)
{
    return pause();
}

static pinfold_status_t hoard(void *user_data, pinfold_attempt_t *attempt)
{
    static void *volatile kept;
    kept = memset(malloc(128 << 20), 1, 128 << 20);
    return kept != NULL && pause();
}

static pinfold_status_t print(void *user_data, pinfold_attempt_t *attempt)
{
    /* A child ignores the signals that stop its supervisor. */
    kill(getpid(), SIGTERM);
    printf("printed before a crash\n");
    return pinfold_attempt_wait_cancelled(attempt, 200);
}

static pinfold_status_t retire(void *app, pinfold_attempt_t *attempt)
{
    pinfold_app_stop(app);
    return pinfold_attempt_wait_cancelled(attempt, 200);
}

/* Reports progress once the worker has noticed the stop, and records its cancellation. */
static pinfold_status_t outstay(void *app, pinfold_attempt_t *attempt)
{
    retire(app, attempt);
    pinfold_attempt_report(attempt, "1");
    pinfold_attempt_wait_cancelled(attempt, PINFOLD_FOREVER);
    return write(ledger, "!", 1) != 1;
}

static tally_t cancellations;

/* Returns early when it is cancelled. */
static pinfold_status_t obey(void *user_data, pinfold_attempt_t *attempt)
{
    pinfold_attempt_report(attempt, "1");
    pinfold_attempt_wait_cancelled(attempt, PINFOLD_FOREVER);
    tally_post(&cancellations);
    return PINFOLD_OK;
}

/* Finishes its work after `obey` has been cancelled, without asking about its own attempt. */
static pinfold_status_t finish(void *user_data, pinfold_attempt_t *attempt)
{
    pinfold_attempt_report(attempt, "1");
    tally_wait(&cancellations);
    return PINFOLD_OK;
}

static int run_child(const char *path)
{
    if (strcmp(path, "close") == 0)
        close(3);
    setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    ledger = open(path, O_WRONLY | O_APPEND);
    tally_init(&cancellations);
    pinfold_app_t *app;
    EXPECT_OK(pinfold_app_new(ROOT, NULL, &app));
    if (ledger >= 0) {
        EXPECT_OK(pinfold_app_task(app, "healthy", healthy, NULL));
        EXPECT_OK(pinfold_app_task(app, "crash", crash, NULL));
        EXPECT_OK(pinfold_app_task(app, "hang", hang, NULL));
        EXPECT_OK(pinfold_app_task(app, "hoard", hoard, NULL));
        EXPECT_OK(pinfold_app_task(app, "print", print, NULL));
        EXPECT_OK(pinfold_app_task(app, "retire", retire, app));
        EXPECT_OK(pinfold_app_task(app, "outstay", outstay, app));
        EXPECT_OK(pinfold_app_task(app, "obey", obey, NULL));
        EXPECT_OK(pinfold_app_task(app, "finish", finish, NULL));
    }
    pinfold_status_t status = pinfold_app_work(app, 4);
    if (status != PINFOLD_OK)
        fprintf(stderr, "%s\n", pinfold_last_message());
    pinfold_app_free(app);
    return status != PINFOLD_OK;
}

static const struct {
    const char *task, *reason;
} HAZARDS[] = {
    {"crash", "killed by SIGSEGV"}, {"hang", "time limit"},         {"crash", "killed by SIGSEGV"},
    {"hoard", "--memory-limit"},    {"crash", "killed by SIGSEGV"},
};

static size_t hazard_of(int job)
{
    return (size_t)job / HAZARD_EVERY % (sizeof HAZARDS / sizeof *HAZARDS);
}

static void test_healthy_jobs_run_once(pinfold_app_t *app)
{
    static pinfold_job_t *jobs[JOBS];
    for (int i = 0; i < JOBS; i++) {
        const char *task = i % HAZARD_EVERY == 0 ? HAZARDS[hazard_of(i)].task : "healthy";
        pinfold_submit_options_t options = submit_options();
        options.max_attempts = i % 2 == 0 ? 1 : 3;
        options.start_to_close_ms = strcmp(task, "hang") == 0 ? 100 : 0;
        char args[16];
        snprintf(args, sizeof args, "[%d]", i);
        jobs[i] = submit_with(app, task, args, &options);
    }
    for (int i = 0; i < JOBS; i++) {
        if (i % HAZARD_EVERY == 0)
            expect_failure(jobs[i], 1, HAZARDS[hazard_of(i)].reason);
        else
            expect_result(jobs[i], "null");
    }
    int runs[JOBS] = {0};
    for (int64_t number; read(ledger, &number, sizeof number) > 0;)
        runs[number]++;
    for (int i = 0; i < JOBS; i++)
        EXPECT(runs[i] == (i % HAZARD_EVERY != 0));
}

static void test_stopping_child_receives_cancellations(pinfold_app_t *app)
{
    off_t length = lseek(ledger, 0, SEEK_END);
    pinfold_job_t *job = submit(app, "outstay", "[]");
    wait_for_info(job, "\"progress\":1");
    EXPECT_OK(pinfold_job_cancel(job, SOON, NULL));
    EXPECT_OK(pinfold_job_free(job));
    while (lseek(ledger, 0, SEEK_END) == length)
        usleep(10000);
}

static void test_finished_work_counts_after_the_grace_period(pinfold_app_t *app,
                                                             supervisor_t supervisor)
{
    pinfold_job_t *finished = submit(app, "finish", "[]"), *obeyed = submit(app, "obey", "[]");
    wait_for_info(finished, "\"progress\":1");
    wait_for_info(obeyed, "\"progress\":1");
    stop_supervisor(supervisor);
    expect_result(finished, "null");
    EXPECT_STATUS(PINFOLD_ERR_TIMEOUT, pinfold_job_result(obeyed, 1, NULL));
    EXPECT_OK(pinfold_job_free(obeyed));
}

/* The program is a script, which passes the supervisor's socket on to the worker. */
static void test_reload(pinfold_app_t *app, const char *program, const char *ledger_path)
{
    char path[] = "/tmp/pinfold-script-XXXXXX";
    int script = mkstemp(path);
    dprintf(script, "#!/bin/sh\necho $$ >>%s\n'%s' %s\n", ledger_path, program, ledger_path);
    EXPECT(fchmod(script, 0700) == 0 && close(script) == 0);
    supervisor_t supervisor = supervise(path, "-p 1 --reload");
    expect_result(submit(app, "print", "[]"), "null");
    off_t length = lseek(ledger, 0, SEEK_END);
    EXPECT(utimes(path, (struct timeval[]){{1, 0}, {1, 0}}) == 0);
    while (lseek(ledger, 0, SEEK_END) == length)
        usleep(10000);
    expect_result(submit(app, "print", "[]"), "null");
    stop_supervisor(supervisor);
    unlink(path);
}

static void test_programs_that_are_not_workers(const char *program)
{
    expect_exit(supervise("true", "-p 1"), 125, "status 0; the program must call pinfold_app_work");
    expect_exit(supervise("sleep", "-p 1 --import-timeout 200ms -- 60"), 125, "pinfold_app_work");
    expect_exit(supervise("./missing", ""), 127, "cannot find ./missing");
    expect_exit(supervise(program, "-p 1 -- /missing"), 125, "the App has no handlers");
    expect_exit(supervise(program, "-p 1 -- close"), 125, "keep descriptor 3 open");
}

int main(int argc, char **argv)
{
    if (argc > 1)
        return run_child(argv[1]);
    setenv("PINFOLD_HOSTS", start_server(1, NULL), 1);
    test_programs_that_are_not_workers(argv[0]);

    char path[] = "/tmp/pinfold-ledger-XXXXXX", options[128];
    ledger = mkstemp(path);
    pinfold_app_t *app;
    EXPECT_OK(pinfold_app_new(ROOT, NULL, &app));
    snprintf(options, sizeof options, "-p 4 --memory-limit 100M -- %s", path);
    supervisor_t supervisor = supervise(argv[0], options);
    test_healthy_jobs_run_once(app);
    stop_supervisor(supervisor);

    snprintf(options, sizeof options, "-p 1 -- %s", path);
    supervisor = supervise(argv[0], options);
    expect_result(submit(app, "retire", "[]"), "null");
    test_stopping_child_receives_cancellations(app);
    expect_result(submit(app, "print", "[]"), "null");
    expect_failure(submit(app, "crash", "[]"), 3, "killed by SIGSEGV");
    EXPECT(kill(supervisor.pid, SIGTERM) == 0);
    expect_exit(supervisor, 0, "printed before a crash");
    test_reload(app, argv[0], path);

    snprintf(options, sizeof options, "-p 1 -c 2 --grace 0s -- %s", path);
    test_finished_work_counts_after_the_grace_period(app, supervise(argv[0], options));

    unlink(path);
    EXPECT_OK(pinfold_app_free(app));
    stop_server();
    return 0;
}
