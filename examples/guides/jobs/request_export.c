/* request_export.c */
#include <pinfold.h>
#include <stdio.h>
#include <stdlib.h>

int main(int argc, char **argv)
{
    pinfold_submit_options_t options;
    pinfold_submit_options_init(&options, sizeof options);
    options.start_to_close_ms = 120000; /* the time limit of each attempt */

    pinfold_app_t *app;
    pinfold_json_t *args = NULL, *result = NULL;
    pinfold_job_t *job = NULL;
    int has_failed = pinfold_app_new("/tutorial", NULL, &app) ||
                     pinfold_json_parse("[]", 2, &args) ||
                     pinfold_json_set_integer(args, "/0", argc > 1 ? atoi(argv[1]) : 1) ||
                     pinfold_app_submit(app, "export", args, &options, 10000, &job) ||
                     pinfold_job_result(job, PINFOLD_FOREVER, &result);
    puts(has_failed ? pinfold_last_message() : pinfold_json_text(result, "", NULL));

    pinfold_json_free(result);
    pinfold_json_free(args);
    pinfold_job_free(job);
    pinfold_app_free(app);
    return has_failed;
}
