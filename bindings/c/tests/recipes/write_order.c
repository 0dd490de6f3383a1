/* Tests that a burst of guarded writes is applied in the order of the calls, and before the release
 * that follows it. */

#include "../expect.h"

#define COUNT 3000

static tally_t replies;

static void on_reply(void *user_data, const pinfold_reply_t *reply)
{
    (void)user_data;
    EXPECT_OK(pinfold_reply_status(reply));
    tally_post(&replies);
}

int main(int argc, char **argv)
{
    pinfold_client_t *client = connect_to(start_server(argc, argv));
    create_node(client, "/checkpoint", "");
    tally_init(&replies);
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_lock_acquire(client, "/checkpoint-lock", NULL, 0, PINFOLD_LOCK_LAYOUT_PINFOLD,
                                   -1, NULL, SOON, &reply));
    uint64_t hold = recipe_of(reply);

    /* Each write expects the version that the previous one leaves. */
    for (int version = 0; version < COUNT; version++) {
        pinfold_multi_t *ops = pinfold_multi_new();
        EXPECT_OK(pinfold_multi_set(ops, "/checkpoint", "", 0, version));
        EXPECT_OK(pinfold_hold_write_async(client, hold, ops, on_reply, NULL, NULL));
        EXPECT_OK(pinfold_multi_free(ops));
    }
    EXPECT_OK(pinfold_hold_release(client, hold, SOON, NULL));
    for (int i = 0; i < COUNT; i++)
        tally_wait(&replies);

    EXPECT_OK(pinfold_client_free(client));
    stop_server();
    return 0;
}
