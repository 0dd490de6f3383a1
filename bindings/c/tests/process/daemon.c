/* Tests a child that closes all inherited descriptors, as a daemon does, after its parent has used
 * the library. The child must be able to create a client, and the library must not touch the
 * descriptors that the child opens for itself. */

#include "../expect.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/wait.h>

enum { PAIRS = 40 };

/* Runs `generations` nested daemons, each of which uses the library before it forks the next. */
static void run_daemon(const char *hosts, int generations)
{
    pid_t child = fork();
    EXPECT(child >= 0);
    if (child > 0) {
        int status;
        EXPECT(waitpid(child, &status, 0) == child);
        EXPECT(WIFEXITED(status) && WEXITSTATUS(status) == 0);
        return;
    }
    for (int fd = 3; fd < 1024; fd++)
        close(fd);
    int pairs[PAIRS][2];
    for (int i = 0; i < PAIRS; i++) {
        EXPECT(socketpair(AF_UNIX, SOCK_STREAM, 0, pairs[i]) == 0);
        for (int end = 0; end < 2; end++)
            EXPECT(fcntl(pairs[i][end], F_SETFL, O_NONBLOCK) == 0);
        EXPECT(write(pairs[i][0], "a", 1) == 1 && write(pairs[i][1], "b", 1) == 1);
    }

    pinfold_client_t *client = connect_to(hosts);
    EXPECT_OK(pinfold_client_get(client, "/", NULL, SOON, NULL));
    EXPECT_OK(pinfold_client_free(client));
    pinfold_server_t *server;
    EXPECT_OK(pinfold_server_start(NULL, &server));
    EXPECT_OK(pinfold_server_free(server));

    for (int i = 0; i < PAIRS; i++) {
        char byte;
        EXPECT(read(pairs[i][0], &byte, 1) == 1 && read(pairs[i][1], &byte, 1) == 1);
    }
    if (generations > 1)
        run_daemon(hosts, generations - 1);
    _exit(0);
}

int main(int argc, char **argv)
{
    char hosts[64];
    snprintf(hosts, sizeof hosts, "%s", start_server(argc, argv));
    EXPECT_OK(pinfold_client_free(connect_to(hosts)));
    run_daemon(hosts, 2);
    stop_server();
    return 0;
}
