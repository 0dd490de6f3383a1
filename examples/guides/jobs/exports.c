/* exports.c */
#include <pinfold.h>
#include <stdio.h>
#include <unistd.h>

static pinfold_status_t export_pages(void *user_data, pinfold_attempt_t *attempt)
{
    if (pinfold_attempt_check_args(attempt, "i") != PINFOLD_OK) /* one integer */
        return PINFOLD_ERR_TASK_FAILED;
    int64_t pages, number;
    pinfold_json_integer(pinfold_attempt_args(attempt), "/0", &pages);
    if (pages < 1)
        return pinfold_attempt_fail(attempt, "there is nothing to export", PINFOLD_RETRY_NEVER);

    for (long long page = 1; page <= pages; page++) {
        fprintf(stderr, "process %d writes page %lld\n", (int)getpid(), page);
        if (pinfold_attempt_wait_cancelled(attempt, 1000)) /* waits for one second */
            return PINFOLD_ERR_CANCELLED;
    }
    char text[80];
    pinfold_json_integer(pinfold_attempt_info(attempt), "/attempt", &number);
    snprintf(text, sizeof text, "attempt %d wrote page %lld", (int)number, (long long)pages);
    return pinfold_json_set_text(pinfold_attempt_result(attempt), "", text);
}

int main(void)
{
    pinfold_app_t *app;
    int has_failed = pinfold_app_new("/tutorial", NULL, &app) ||
                     pinfold_app_task(app, "export", export_pages, NULL) ||
                     pinfold_app_work(app, 4); /* four threads, until SIGTERM */
    if (has_failed)
        fprintf(stderr, "%s\n", pinfold_last_message());
    pinfold_app_free(app);
    return has_failed;
}
