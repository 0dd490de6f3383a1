/* Tests keyed batches, the cause of a failed task, `after`, replays and the default warnings. */

#include "../expect.h"
#include <unistd.h>

#define ROOT "/c-submitting"

/* Cancels `task` and checks that a warning about it is printed without a log callback. */
static void cancel_and_expect_warning(pinfold_client_t *client, const char *task)
{
    int ends[2], saved = dup(STDERR_FILENO);
    EXPECT(saved >= 0 && pipe(ends) == 0 && dup2(ends[1], STDERR_FILENO) >= 0);
    pinfold_status_t status = pinfold_task_queue_cancel(client, ROOT, task, "", SOON, NULL);
    FILE *printed = fdopen(ends[0], "r");
    char line[1024] = "";
    while (status == PINFOLD_OK && strstr(line, "dead letter") == NULL &&
           fgets(line, sizeof line, printed) != NULL)
        continue;
    dup2(saved, STDERR_FILENO);
    close(saved);
    close(ends[1]);
    fclose(printed);
    EXPECT_OK(status);
    EXPECT(strncmp(line, "pinfold: ", 9) == 0 && strstr(line, task) != NULL);
}

/* Replays the dead letters with the given cause and returns how many there were. */
static size_t replay(pinfold_client_t *client, const char *cause)
{
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_task_queue_replay_dead(client, ROOT, &cause, 1, SOON, &reply));
    size_t count = pinfold_reply_path_count(reply);
    EXPECT_OK(pinfold_reply_free(reply));
    return count;
}

int main(int argc, char **argv)
{
    pinfold_client_t *client = connect_to(start_server(argc, argv));
    const pinfold_bytes_t payloads[] = {{(const uint8_t *)"a", 1}, {(const uint8_t *)"b", 1}};
    const char *keys[] = {"a", "b"};
    pinfold_reply_t *first, *again, *failed;
    EXPECT_OK(pinfold_task_queue_submit_many_keyed(client, ROOT, payloads, 2, keys, 2, NULL, SOON,
                                                   &first));
    EXPECT_OK(pinfold_task_queue_submit_many_keyed(client, ROOT, payloads, 2, keys, 2, NULL, SOON,
                                                   &again));
    const char *task = pinfold_reply_path_at(first, 1);
    EXPECT(strcmp(task, pinfold_reply_path_at(again, 1)) == 0);
    EXPECT(strcmp(task, pinfold_reply_path_at(first, 0)) != 0);

    pinfold_submit_options_t options;
    EXPECT_OK(pinfold_submit_options_init(&options, sizeof options));
    const char *inputs[] = {pinfold_reply_path_at(first, 0), "t-0000000077"};
    options.after = inputs;
    options.after_count = 2;
    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT,
                  pinfold_task_queue_submit_many(client, ROOT, payloads, 1, &options, SOON, NULL));
    options.after_count = 1;
    EXPECT_OK(pinfold_task_queue_submit_many(client, ROOT, payloads, 1, &options, SOON, NULL));

    cancel_and_expect_warning(client, task);
    EXPECT_STATUS(PINFOLD_ERR_TASK_FAILED,
                  pinfold_task_queue_result(client, ROOT, task, SOON, &failed));
    EXPECT(strcmp(pinfold_reply_cause(failed), "cancelled") == 0);
    EXPECT(replay(client, "failed") == 0);
    EXPECT(replay(client, "cancelled") == 1);

    EXPECT_OK(pinfold_reply_free(failed));
    EXPECT_OK(pinfold_reply_free(again));
    EXPECT_OK(pinfold_reply_free(first));
    EXPECT_OK(pinfold_client_free(client));
    stop_server();
    return 0;
}
