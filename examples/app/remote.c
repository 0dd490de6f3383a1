/* Submits a job to a worker in any language, and prints its result. */

#include <pinfold.h>
#include <stdio.h>

int main(void)
{
    pinfold_app_t *app;
    pinfold_json_t *args = NULL, *sum = NULL;
    pinfold_job_t *job = NULL;
    int has_failed = pinfold_app_new("/shop", NULL, &app) ||
                     pinfold_json_parse("[1, 2]", 6, &args) ||
                     pinfold_app_submit(app, "add", args, NULL, PINFOLD_FOREVER, &job) ||
                     pinfold_job_result(job, 60000, &sum);
    puts(has_failed ? pinfold_last_message() : pinfold_json_encode(sum, NULL));
    pinfold_json_free(sum);
    pinfold_json_free(args);
    pinfold_job_free(job);
    pinfold_app_free(app);
    return has_failed;
}
