/* Tests that calls work in exit handlers, which run after the thread-locals of their thread have
 * been destroyed. Each scenario runs in a new process. */

#include "../expect.h"

#include <spawn.h>
#include <sys/wait.h>

extern char **environ;

static const char *hosts;
static pinfold_client_t *client;
static uint64_t claim;

static void hold_ephemeral(void)
{
    client = connect_to(hosts);
    EXPECT_OK(pinfold_client_create(client, "/c-exit", "", 0, PINFOLD_CREATE_MODE_EPHEMERAL, NULL,
                                    0, SOON, NULL));
}

static void on_reply(void *user_data, const pinfold_reply_t *reply)
{
    *(pinfold_status_t *)user_data = pinfold_reply_status(reply);
}

static void use_everything(void)
{
    pinfold_reply_t *reply;
    EXPECT_STATUS(PINFOLD_ERR_NO_NODE, pinfold_client_get(client, "/none", NULL, SOON, &reply));
    EXPECT(strstr(pinfold_last_message(), "/none") != NULL);
    EXPECT_STATUS(PINFOLD_ERR_NO_NODE, pinfold_reply_status(reply));
    EXPECT_OK(pinfold_reply_free(reply));
    EXPECT_OK(pinfold_claim_progress(client, claim, "1", 1, SOON, NULL));
    EXPECT_OK(pinfold_claim_complete(client, claim, "", 0, SOON, NULL));

    pinfold_client_options_t options = options_for(start_server(1, NULL));
    options.callbacks = PINFOLD_CALLBACKS_POLL;
    EXPECT_OK(pinfold_server_restart(test_server));
    pinfold_client_t *polled;
    EXPECT_OK(pinfold_client_connect(&options, &polled));
    pinfold_status_t status = 1;
    EXPECT_OK(pinfold_client_get_async(polled, "/", NULL, on_reply, &status, NULL));
    while (status == 1)
        EXPECT_OK(pinfold_client_poll(polled, 0, NULL));
    EXPECT_OK(status);
    EXPECT_OK(pinfold_client_free(polled));
    stop_server();
    EXPECT_OK(pinfold_client_free(client));
}

static int return_from_main(void)
{
    hold_ephemeral();
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_task_queue_submit(client, "/c-exit-queue", "", 0, NULL, SOON, NULL));
    EXPECT_OK(pinfold_task_queue_claim(client, "/c-exit-queue", "w", NULL, 0, NULL, SOON,
                                       &reply));
    claim = recipe_of(reply);
    EXPECT(pinfold_client_get(client, "/other", NULL, SOON, NULL) != PINFOLD_OK);
    return atexit(use_everything);
}

static void free_client(void)
{
    _exit(pinfold_client_free(client) != PINFOLD_OK);
}

static void call_exit(void *user_data, const pinfold_reply_t *reply)
{
    (void)user_data, (void)reply;
    exit(2);
}

static int exit_from_callback(void)
{
    hold_ephemeral();
    atexit(free_client);
    EXPECT_OK(pinfold_client_get_async(client, "/", NULL, call_exit, NULL, NULL));
    return pause();
}

static void expect_clean_exit(char *program, char *scenario)
{
    char *arguments[] = {program, (char *)hosts, scenario, NULL};
    pid_t child;
    int status;
    EXPECT(posix_spawn(&child, program, NULL, NULL, arguments, environ) == 0);
    EXPECT(waitpid(child, &status, 0) == child && WIFEXITED(status) && WEXITSTATUS(status) == 0);
    /* The session has been closed, and not left to expire. */
    EXPECT_STATUS(PINFOLD_ERR_NO_NODE, pinfold_client_get(client, "/c-exit", NULL, SOON, NULL));
}

int main(int argc, char **argv)
{
    hosts = start_server(argc, argv);
    if (argc > 2)
        return strcmp(argv[2], "main") == 0 ? return_from_main() : exit_from_callback();
    client = connect_to(hosts);
    expect_clean_exit(argv[0], "main");
    expect_clean_exit(argv[0], "callback");
    EXPECT_OK(pinfold_client_free(client));
    stop_server();
    return 0;
}
