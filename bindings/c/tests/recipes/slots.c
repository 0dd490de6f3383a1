/* Tests when a worker's slot becomes free, and that a task only uses an attempt if the application
 * has received it. */

#include "../expect.h"

static pinfold_client_t *client, *worker_client;
static tally_t assigned, revoked, may_return;
static atomic_int assignments;
static int keeps_slot, blocks;
static int64_t token;

static void on_event(void *user_data, const pinfold_recipe_event_t *event)
{
    (void)user_data;
    if (event->kind == PINFOLD_RECIPE_EVENT_ASSIGNED) {
        EXPECT_STATUS(PINFOLD_ERR_INVALID_STATE, pinfold_callback_keep_slot());
        token = event->token;
        atomic_fetch_add(&assignments, 1);
        tally_post(&assigned);
        if (blocks)
            tally_wait(&may_return);
    } else if (event->kind == PINFOLD_RECIPE_EVENT_REVOKED) {
        if (keeps_slot)
            EXPECT_OK(pinfold_callback_keep_slot());
        tally_post(&revoked);
    }
}

static uint64_t start_worker(const char *root, uint32_t capacity)
{
    pinfold_listener_t listener = {.callback = on_event};
    pinfold_reply_t *reply;
    atomic_store(&assignments, 0);
    EXPECT_OK(
        pinfold_worker_start(worker_client, root, "w", capacity, NULL, 0, &listener, SOON, &reply));
    return recipe_of(reply);
}

/* Starts a master that allows one attempt for each task. */
static void start_master(const char *root)
{
    EXPECT_OK(pinfold_master_start(client, root, "", 1, 0, 0, 0, NULL, SOON, NULL));
}

static char *submit(const char *root)
{
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_task_queue_submit(client, root, "", 0, NULL, SOON, &reply));
    char *task = strdup(pinfold_reply_task(reply));
    EXPECT_OK(pinfold_reply_free(reply));
    return task;
}

static void wait_for_zero_capacity(const char *registration)
{
    for (int is_zero = 0; !is_zero; usleep(10000)) {
        pinfold_reply_t *reply;
        size_t length;
        EXPECT_OK(pinfold_client_get(client, registration, NULL, SOON, &reply));
        const uint8_t *data = pinfold_reply_data(reply, &length);
        is_zero = memmem(data, length, "\"capacity\":0", 12) != NULL;
        EXPECT_OK(pinfold_reply_free(reply));
    }
}

static void test_revoked_task_frees_its_slot_unless_it_is_kept(const char *root)
{
    start_master(root);
    uint64_t worker = start_worker(root, 1);
    char *first = submit(root), *second = submit(root);
    tally_wait(&assigned);
    EXPECT_OK(pinfold_task_queue_cancel(client, root, first, "", SOON, NULL));
    tally_wait(&revoked);
    if (keeps_slot) {
        wait_for_zero_capacity("/kept/workers/w");
        EXPECT(atomic_load(&assignments) == 1);
        EXPECT_STATUS(PINFOLD_ERR_CLAIM_LOST,
                      pinfold_worker_release(worker_client, worker, first, token, SOON, NULL));
    }
    tally_wait(&assigned);
    EXPECT_OK(pinfold_worker_stop(worker_client, worker, SOON, NULL));
    EXPECT_OK(pinfold_worker_stop(worker_client, worker, SOON, NULL));
    free(first), free(second);
}

static void test_closing_uses_an_attempt_of_delivered_tasks_only(void)
{
    blocks = 1;
    char *first = submit("/closed"), *second = submit("/closed");
    start_worker("/closed", 2);
    start_master("/closed");
    tally_wait(&assigned);
    EXPECT_OK(pinfold_client_close(worker_client));
    tally_post(&may_return);
    EXPECT_OK(pinfold_client_free(worker_client));
    EXPECT(atomic_load(&assignments) == 1);
    EXPECT_STATUS(PINFOLD_ERR_TASK_FAILED,
                  pinfold_task_queue_result(client, "/closed", first, SOON, NULL));

    blocks = 0;
    worker_client = client;
    uint64_t worker = start_worker("/closed", 1);
    tally_wait(&assigned);
    EXPECT_OK(pinfold_worker_complete(client, worker, second, "", 0, token, SOON, NULL));
    free(first), free(second);
}

int main(int argc, char **argv)
{
    const char *hosts = start_server(argc, argv);
    tally_init(&assigned), tally_init(&revoked), tally_init(&may_return);
    client = connect_to(hosts);
    worker_client = connect_to(hosts);
    test_revoked_task_frees_its_slot_unless_it_is_kept("/freed");
    keeps_slot = 1;
    test_revoked_task_frees_its_slot_unless_it_is_kept("/kept");
    test_closing_uses_an_attempt_of_delivered_tasks_only();
    EXPECT_OK(pinfold_client_free(client));
    stop_server();
    return 0;
}
