/* Tests that a buffer which is too large is rejected without being read, and that neither such a
 * result nor a reason that is not UTF-8 leaves a task unfinished. */

#include "../expect.h"

#include <sys/mman.h>

#define ROOT "/c-bad-data"
#define LENGTH (2 << 20)

/* `LENGTH` bytes that cannot be read. */
static const void *unreadable;

static void test_sizes(pinfold_client_t *client)
{
    const pinfold_status_t error = PINFOLD_ERR_INVALID_ARGUMENT;
    EXPECT_STATUS(PINFOLD_ERR_BAD_ARGUMENTS,
                  pinfold_client_set(client, "/", unreadable, LENGTH, -1, SOON, NULL));
    EXPECT(strstr(pinfold_last_message(), "2097152 bytes, but the limit is 1048575") != NULL);
    EXPECT_STATUS(error, pinfold_task_queue_submit_async(client, ROOT, unreadable, LENGTH, NULL,
                                                         NULL, NULL, NULL));
    pinfold_bytes_t payloads[] = {{unreadable, 1}, {unreadable, LENGTH}};
    EXPECT_STATUS(error,
                  pinfold_task_queue_submit_many(client, ROOT, payloads, 2, NULL, SOON, NULL));
    EXPECT_STATUS(error, pinfold_task_queue_submit_many(client, ROOT, unreadable, UINT32_MAX, NULL,
                                                        SOON, NULL));
    pinfold_multi_t *multi = pinfold_multi_new();
    EXPECT_STATUS(error, pinfold_multi_set(multi, "/", unreadable, UINT32_MAX, -1));
    EXPECT_OK(pinfold_multi_free(multi));
    pinfold_json_t *json;
    EXPECT_STATUS(error, pinfold_json_parse(unreadable, UINT32_MAX, &json));
}

static void on_task(void *client, const pinfold_recipe_event_t *event)
{
    if (event->kind != PINFOLD_RECIPE_EVENT_ASSIGNED)
        return;
    if (event->payload[0] == 'l')
        EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT,
                      pinfold_worker_complete(client, event->recipe, event->task, unreadable,
                                              LENGTH, event->token, SOON, NULL));
    else if (event->payload[0] == 'f')
        EXPECT_OK(pinfold_worker_fail_trace(client, event->recipe, event->task, "caf\xe9",
                                            event->token, 0, "\xff", SOON, NULL));
    else
        EXPECT_OK(pinfold_callback_failed("na\xefve"));
}

static void expect_failure(pinfold_client_t *client, const char *payload, const char *reason)
{
    pinfold_submit_options_t options;
    EXPECT_OK(pinfold_submit_options_init(&options, sizeof options));
    options.max_attempts = 1;
    pinfold_reply_t *task;
    EXPECT_OK(pinfold_task_queue_submit(client, ROOT, payload, 1, &options, SOON, &task));
    EXPECT_STATUS(PINFOLD_ERR_TASK_FAILED,
                  pinfold_task_queue_result(client, ROOT, pinfold_reply_task(task), SOON, NULL));
    EXPECT(strstr(pinfold_last_message(), reason) != NULL);
    EXPECT_OK(pinfold_reply_free(task));
}

int main(int argc, char **argv)
{
    unreadable = mmap(NULL, LENGTH, PROT_NONE, MAP_PRIVATE | MAP_ANON, -1, 0);
    EXPECT(unreadable != MAP_FAILED);
    pinfold_client_t *client = connect_to(start_server(argc, argv));
    test_sizes(client);
    EXPECT_OK(pinfold_master_start(client, ROOT, "m", 1, PINFOLD_ASSIGNMENT_STRATEGY_LEAST_LOADED,
                                   0, 0, NULL, SOON, NULL));
    pinfold_listener_t listener = {on_task, client, NULL};
    EXPECT_OK(pinfold_worker_start(client, ROOT, "w", 1, NULL, 0, &listener, SOON, NULL));
    expect_failure(client, "large", "result is too large");
    expect_failure(client, "fail", "caf\xef\xbf\xbd");
    expect_failure(client, "throw", "na\xef\xbf\xbdve");
    EXPECT_OK(pinfold_client_free(client));
    stop_server();
    return 0;
}
