/* A worker with five tasks. */

#include <pinfold.h>
#include <stdio.h>

static pinfold_status_t add(void *user_data, pinfold_attempt_t *attempt)
{
    int64_t x, y;
    pinfold_json_integer(pinfold_attempt_args(attempt), "/0", &x);
    pinfold_json_integer(pinfold_attempt_args(attempt), "/1", &y);
    return pinfold_json_set_integer(pinfold_attempt_result(attempt), "", x + y);
}

static pinfold_status_t length(void *user_data, pinfold_attempt_t *attempt)
{
    size_t bytes;
    pinfold_json_text(pinfold_attempt_args(attempt), "/0", &bytes);
    return pinfold_json_set_integer(pinfold_attempt_result(attempt), "", (int64_t)bytes);
}

static pinfold_status_t invert(void *user_data, pinfold_attempt_t *attempt)
{
    double x;
    if (pinfold_json_number(pinfold_attempt_args(attempt), "/0", &x) == PINFOLD_OK && x == 0)
        return pinfold_attempt_fail(attempt, "0 has no inverse", PINFOLD_RETRY_NEVER);
    return pinfold_json_set_number(pinfold_attempt_result(attempt), "", 1 / x);
}

static pinfold_status_t first(void *user_data, pinfold_attempt_t *attempt)
{
    const pinfold_json_t *args = pinfold_attempt_args(attempt);
    return pinfold_json_set_copy(pinfold_attempt_result(attempt), "", args, "/0/0");
}

static pinfold_status_t nap(void *user_data, pinfold_attempt_t *attempt)
{
    for (int second = 0; second < 10 && !pinfold_attempt_wait_cancelled(attempt, 1000); second++)
        pinfold_attempt_report(attempt, "\"still asleep\"");
    return PINFOLD_OK;
}

int main(void)
{
    pinfold_app_t *app;
    int has_failed = pinfold_app_new("/shop", NULL, &app) ||
                     pinfold_app_task(app, "add", add, NULL) ||
                     pinfold_app_task(app, "length", length, NULL) ||
                     pinfold_app_task(app, "invert", invert, NULL) ||
                     pinfold_app_task(app, "first", first, NULL) ||
                     pinfold_app_task(app, "nap", nap, NULL) || pinfold_app_work(app, 4);
    if (has_failed)
        fprintf(stderr, "%s\n", pinfold_last_message());
    pinfold_app_free(app);
    return has_failed;
}
