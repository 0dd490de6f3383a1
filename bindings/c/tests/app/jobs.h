/* Functions with which the tests of the App submit jobs and check their outcomes. */

#ifndef PINFOLD_TESTS_JOBS_H
#define PINFOLD_TESTS_JOBS_H

#include "../expect.h"

#define EXPECT_MESSAGE(fragment) EXPECT(strstr(pinfold_last_message(), fragment) != NULL)

static inline pinfold_submit_options_t submit_options(void)
{
    pinfold_submit_options_t options;
    EXPECT_OK(pinfold_submit_options_init(&options, sizeof options));
    options.initial_backoff_ms = 1;
    return options;
}

static inline pinfold_json_t *parse(const char *text)
{
    pinfold_json_t *json;
    EXPECT_OK(pinfold_json_parse(text, strlen(text), &json));
    return json;
}

static inline int64_t integer_at(const pinfold_json_t *json, const char *pointer)
{
    int64_t number;
    EXPECT_OK(pinfold_json_integer(json, pointer, &number));
    return number;
}

static inline pinfold_job_t *submit_with(pinfold_app_t *app, const char *name, const char *args,
                                         const pinfold_submit_options_t *options)
{
    pinfold_json_t *json = parse(args);
    pinfold_job_t *job;
    EXPECT_OK(pinfold_app_submit(app, name, json, options, SOON, &job));
    EXPECT_OK(pinfold_json_free(json));
    return job;
}

static inline pinfold_job_t *submit(pinfold_app_t *app, const char *name, const char *args)
{
    pinfold_submit_options_t options = submit_options();
    return submit_with(app, name, args, &options);
}

/* Checks the result of a job as JSON text, and frees the job. */
static inline void expect_result(pinfold_job_t *job, const char *expected)
{
    pinfold_json_t *result;
    EXPECT_OK(pinfold_job_result(job, SOON, &result));
    EXPECT(strcmp(pinfold_json_encode(result, NULL), expected) == 0);
    EXPECT_OK(pinfold_json_free(result));
    EXPECT_OK(pinfold_job_free(job));
}

/* Checks that a job fails after `attempts` with a reason that contains `fragment`, and frees it. */
static inline void expect_failure(pinfold_job_t *job, int attempts, const char *fragment)
{
    EXPECT_STATUS(PINFOLD_ERR_TASK_FAILED, pinfold_job_result(job, SOON, NULL));
    EXPECT_MESSAGE(fragment);
    pinfold_json_t *info;
    EXPECT_OK(pinfold_job_info(job, SOON, &info));
    EXPECT(strstr(pinfold_json_text(info, "/reason", NULL), fragment) != NULL);
    EXPECT(integer_at(info, "/attempts") == attempts);
    EXPECT_OK(pinfold_json_free(info));
    EXPECT_OK(pinfold_job_free(job));
}

/* Waits until the description of a job contains `fragment`. */
static inline void wait_for_info(pinfold_job_t *job, const char *fragment)
{
    for (bool is_found = false; !is_found; usleep(2000)) {
        pinfold_json_t *info;
        EXPECT_OK(pinfold_job_info(job, SOON, &info));
        is_found = strstr(pinfold_json_encode(info, NULL), fragment) != NULL;
        EXPECT_OK(pinfold_json_free(info));
    }
}

#endif
