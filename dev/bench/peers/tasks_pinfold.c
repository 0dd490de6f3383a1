/* Measures the App in C, with its worker in this process. The arguments, the procedure and the
 * report are those of node/backlog.mjs. */

#include <ctype.h>
#include <pinfold.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { BATCH = 1000, POLL_US = 10000, ID_BYTES = 32 };

static int concurrency, bytes;
static pinfold_client_t *client;

static void require(int is_true, const char *problem)
{
    if (!is_true) {
        fprintf(stderr, "%s\n", problem);
        exit(1);
    }
}

static void check(pinfold_status_t status)
{
    require(status == PINFOLD_OK, pinfold_last_message());
}

static double now(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

/* Returns a new string that no other task of the backlog has, inside `format`. */
static char *text_of(int index, char filler, const char *format)
{
    char text[bytes + 16], *formatted;
    int length = sprintf(text, "%d", index);
    while (length < bytes)
        text[length++] = filler;
    text[length] = '\0';
    require(asprintf(&formatted, format, text) >= 0, "out of memory");
    return formatted;
}

static pinfold_status_t upper(void *user_data, pinfold_attempt_t *attempt)
{
    char *text = strdup(pinfold_json_text(pinfold_attempt_args(attempt), "/0", NULL));
    for (char *at = text; *at != '\0'; at++)
        *at = (char)toupper(*at);
    pinfold_status_t status = pinfold_json_set_text(pinfold_attempt_result(attempt), "", text);
    free(text);
    return status;
}

static void *work(void *app)
{
    check(pinfold_app_work(app, (uint32_t)concurrency));
    return NULL;
}

/* The App submits one job per call, so the backlog goes through the queue's own function. */
static void submit_batch(const char *root, int first, int count, char (*ids)[ID_BYTES])
{
    pinfold_bytes_t payloads[BATCH];
    for (int i = 0; i < count; i++) {
        char *payload = text_of(first + i, 'x', "{\"args\":[\"%s\"]}");
        payloads[i] = (pinfold_bytes_t){payload, strlen(payload)};
    }
    pinfold_submit_options_t options;
    check(pinfold_submit_options_init(&options, sizeof options));
    options.name = "upper";
    pinfold_reply_t *reply;
    check(pinfold_task_queue_submit_many(client, root, payloads, (size_t)count, &options,
                                         PINFOLD_FOREVER, &reply));
    for (int i = 0; i < count; i++) {
        snprintf(ids[first + i], ID_BYTES, "%s", pinfold_reply_path_at(reply, (size_t)i));
        free((void *)payloads[i].data);
    }
    pinfold_reply_free(reply);
}

static void wait_for_results(const char *root, int tasks)
{
    char path[80];
    snprintf(path, sizeof path, "%s/results", root);
    for (pinfold_stat_t stat = {0}; stat.num_children < tasks;) {
        usleep(POLL_US);
        pinfold_reply_t *reply;
        check(pinfold_client_exists(client, path, NULL, PINFOLD_FOREVER, &reply));
        pinfold_reply_stat(reply, &stat);
        pinfold_reply_free(reply);
    }
}

/* Checks the result of the job with the text for `index`, and frees the job. */
static void check_result(pinfold_job_t *job, int index)
{
    pinfold_json_t *result;
    check(pinfold_job_result(job, PINFOLD_FOREVER, &result));
    char *expected = text_of(index, 'X', "\"%s\"");
    require(strcmp(pinfold_json_encode(result, NULL), expected) == 0, "wrong result");
    free(expected);
    pinfold_json_free(result);
    pinfold_job_free(job);
}

/* Returns the time from the submission of one job to its result, in microseconds. */
static double run_single(pinfold_app_t *app, int index)
{
    char *text = text_of(index, 'x', "[\"%s\"]");
    pinfold_json_t *args;
    pinfold_job_t *job;
    double started = now();
    check(pinfold_json_parse(text, strlen(text), &args));
    check(pinfold_app_submit(app, "upper", args, NULL, PINFOLD_FOREVER, &job));
    check_result(job, index);
    double elapsed = now() - started;
    pinfold_json_free(args);
    free(text);
    return elapsed * 1e6;
}

static int compare(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

int main(int argc, char **argv)
{
    require(argc == 6, "usage: PROGRAM ADDRESS CONCURRENCY BYTES TASKS SINGLES");
    concurrency = atoi(argv[2]), bytes = atoi(argv[3]);
    int tasks = atoi(argv[4]), singles = atoi(argv[5]);
    require(concurrency > 0 && bytes > 0 && tasks > 0 && singles > 0, "a number is not positive");
    setlinebuf(stdout);
    char root[32];
    snprintf(root, sizeof root, "/bench-%d", (int)getpid());
    setenv("PINFOLD_HOSTS", argv[1], 1);
    pinfold_client_options_t options;
    check(pinfold_client_options_init(&options, sizeof options));
    options.hosts = argv[1];
    check(pinfold_client_connect(&options, &client));
    pinfold_app_t *app;
    check(pinfold_app_new(root, NULL, &app));
    check(pinfold_app_task(app, "upper", upper, NULL));

    char(*ids)[ID_BYTES] = calloc((size_t)tasks, ID_BYTES);
    double submit_started = now();
    for (int first = 0; first < tasks; first += BATCH)
        submit_batch(root, first, tasks - first < BATCH ? tasks - first : BATCH, ids);
    double drain_started = now();
    puts("drain started");
    pthread_t worker;
    require(pthread_create(&worker, NULL, work, app) == 0, "cannot start a thread");
    wait_for_results(root, tasks);
    double drain_ended = now();
    puts("drain ended");
    for (int index = 0; index < tasks; index++) {
        pinfold_job_t *job;
        check(pinfold_app_job(app, ids[index], &job));
        check_result(job, index);
    }

    double *latencies = calloc((size_t)singles, sizeof *latencies);
    for (int index = 0; index < singles; index++)
        latencies[index] = run_single(app, index);
    qsort(latencies, (size_t)singles, sizeof *latencies, compare);
    printf("{\"durability\": \"fsync before every reply\", \"tasks\": %d, "
           "\"submitted_per_second\": %f, \"drain_started\": %f, \"drain_ended\": %f, "
           "\"single_p50_us\": %f, \"single_p99_us\": %f}\n",
           tasks, tasks / (drain_started - submit_started), drain_started, drain_ended,
           latencies[singles / 2], latencies[singles * 99 / 100]);
    check(pinfold_app_free(app));
    pthread_join(worker, NULL);
    check(pinfold_client_free(client));
    return 0;
}
