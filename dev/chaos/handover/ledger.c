/* The C App of test_waits.py. A cancellation does not end its wait for the lock. */
#include <pinfold.h>
#include <stdio.h>

static pinfold_status_t append(void *client, pinfold_attempt_t *attempt)
{
    pinfold_reply_t *reply;
    pinfold_status_t status =
        pinfold_lock_acquire(client, "/ledger", NULL, 0, PINFOLD_LOCK_LAYOUT_PINFOLD,
                             PINFOLD_FOREVER, NULL, PINFOLD_FOREVER, &reply);
    if (status == PINFOLD_OK)
        status = pinfold_hold_release(client, pinfold_reply_recipe(reply), PINFOLD_FOREVER, NULL);
    pinfold_reply_free(reply);
    return status;
}

int main(void)
{
    pinfold_client_options_t options;
    pinfold_client_options_init(&options, sizeof options);
    options.from_env = 1;

    pinfold_client_t *client = NULL;
    pinfold_app_t *app = NULL;
    int has_failed = pinfold_client_connect(&options, &client) ||
                     pinfold_app_new("/waits", NULL, &app) ||
                     pinfold_app_task(app, "append", append, client) || pinfold_app_work(app, 1);
    if (has_failed)
        fprintf(stderr, "%s\n", pinfold_last_message());

    pinfold_app_free(app);
    pinfold_client_free(client);
    return has_failed;
}
