/* Tests the size of a callback's stack, and the first calls of a process that has few descriptors
 * left. */

#include "../expect.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/wait.h>

enum { LIMIT = 128, ENOUGH = 48 };

/* Starts a server and a client with `available` free descriptors, which have the lowest numbers.
 * Returns 0 if that succeeds, and 2 if it fails with an ordinary error. */
static int start_with(int available)
{
    EXPECT(setrlimit(RLIMIT_NOFILE, &(struct rlimit){LIMIT, LIMIT}) == 0);
    while (open("/dev/null", O_RDONLY) >= 0)
        continue;
    for (int fd = 3; fd < 3 + available; fd++)
        close(fd);
    pinfold_client_options_t options = options_for("127.0.0.1:1");
    pinfold_client_t *client;
    pinfold_status_t status = pinfold_server_start(NULL, &test_server);
    EXPECT(status != PINFOLD_ERR_PANIC);
    if (status == PINFOLD_OK)
        options.hosts = pinfold_server_address(test_server);
    if (status == PINFOLD_OK || available < 8)
        status = pinfold_client_open(&options, &client);
    EXPECT(status == PINFOLD_OK || strstr(pinfold_last_message(), "os error 24") != NULL);
    stop_server();
    return status == PINFOLD_OK ? 0 : 2;
}

static int status_with(int available)
{
    pid_t child = fork();
    if (child == 0)
        _exit(start_with(available));
    int status;
    EXPECT(waitpid(child, &status, 0) == child && WIFEXITED(status) && WEXITSTATUS(status) != 1);
    return WEXITSTATUS(status);
}

/* Uses three quarters of the default stack of a pthread. */
static void fill_stack(void *done, const pinfold_reply_t *reply)
{
    (void)reply;
    pthread_attr_t attributes;
    size_t size;
    EXPECT(pthread_attr_init(&attributes) == 0);
    EXPECT(pthread_attr_getstacksize(&attributes, &size) == 0);
    volatile char buffer[size / 4 * 3];
    for (size_t i = sizeof buffer; i > 1024; i -= 1024)
        buffer[i - 1] = 1;
    *(int *)done = buffer[sizeof buffer - 1];
}

int main(void)
{
    EXPECT(status_with(0) == 2);
    for (int available = 1; available < 24; available++)
        status_with(available);
    EXPECT(status_with(ENOUGH) == 0);

    pinfold_client_t *client = connect_to(start_server(1, NULL));
    int done = 0;
    EXPECT_OK(pinfold_client_get_async(client, "/", NULL, fill_stack, &done, NULL));
    EXPECT_OK(pinfold_client_free(client));
    EXPECT(done == 1);
    stop_server();
    return 0;
}
