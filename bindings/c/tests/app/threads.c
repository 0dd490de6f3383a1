/* Tests the threads on which an App's worker runs its handlers. */

#include "jobs.h"

static pthread_key_t key;
static atomic_int started_threads, exited_threads;

static void on_thread_exit(void *value)
{
    /* The worker must also wait for a slow destructor. */
    usleep(50000);
    exited_threads++;
}

static pinfold_status_t count_thread(void *user_data, pinfold_attempt_t *attempt)
{
    if (pthread_getspecific(key) == NULL) {
        started_threads++;
        EXPECT(pthread_setspecific(key, &key) == 0);
    }
    return PINFOLD_OK;
}

static uint32_t threads;

static void *work(void *app)
{
    EXPECT_OK(pinfold_app_work(app, threads));
    EXPECT(exited_threads == started_threads);
    return NULL;
}

static void test_threads_are_limited_and_joined(pinfold_app_t *app, uint32_t limit)
{
    pinfold_job_t *jobs[200];
    for (int i = 0; i < 200; i++)
        jobs[i] = submit(app, "count_thread", "[]");
    threads = limit;
    started_threads = exited_threads = 0;
    pthread_t worker;
    EXPECT(pthread_create(&worker, NULL, work, app) == 0);
    for (int i = 0; i < 200; i++)
        expect_result(jobs[i], "null");
    EXPECT_OK(pinfold_app_stop(app));
    EXPECT(pthread_join(worker, NULL) == 0);
    EXPECT(started_threads >= 1 && started_threads <= (int)limit);
}

#ifdef __GLIBC__
static tally_t refusals;

static void on_log(void *user_data, int32_t level, const char *source, const char *message)
{
    if (strstr(message, "cannot start a thread") != NULL)
        tally_post(&refusals);
}

/* The worker's threads have the default stack size, which the test makes impossible to map. */
static void test_worker_recovers_from_a_refused_thread(pinfold_app_t *app)
{
    tally_init(&refusals);
    EXPECT_OK(pinfold_log_listen(PINFOLD_LOG_LEVEL_WARNING, on_log, NULL, NULL));
    pthread_attr_t usual, huge;
    EXPECT(pthread_getattr_default_np(&usual) == 0 && pthread_attr_init(&huge) == 0);
    EXPECT(pthread_attr_setstacksize(&huge, SIZE_MAX / 4) == 0);
    pthread_t worker;
    EXPECT(pthread_create(&worker, NULL, work, app) == 0);
    EXPECT(pthread_setattr_default_np(&huge) == 0);
    pinfold_submit_options_t options = submit_options();
    options.max_attempts = 1;
    pinfold_job_t *job = submit_with(app, "count_thread", "[]", &options);
    tally_wait(&refusals);
    EXPECT(pthread_setattr_default_np(&usual) == 0);
    expect_result(job, "null");
    EXPECT_OK(pinfold_app_stop(app));
    EXPECT(pthread_join(worker, NULL) == 0);
}
#endif

int main(int argc, char **argv)
{
    setenv("PINFOLD_HOSTS", start_server(argc, argv), 1);
    EXPECT(pthread_key_create(&key, on_thread_exit) == 0);
    pinfold_app_t *app;
    EXPECT_OK(pinfold_app_new("/c-threads", NULL, &app));
    EXPECT_OK(pinfold_app_task(app, "count_thread", count_thread, NULL));
    test_threads_are_limited_and_joined(app, 1);
    test_threads_are_limited_and_joined(app, 3);
#ifdef __GLIBC__
    test_worker_recovers_from_a_refused_thread(app);
#endif
    EXPECT_OK(pinfold_app_free(app));
    stop_server();
    return 0;
}
