/* Tests forking while another thread is creating the process's first client. The child must still
 * be able to create a client. Each attempt runs in a fresh process, because a process has only one
 * first client. */

#include "../expect.h"
#include <sys/wait.h>

static void *create_client(void *hosts)
{
    EXPECT_OK(pinfold_client_free(connect_to(hosts)));
    return NULL;
}

static void fork_after(useconds_t delay, char *hosts)
{
    pthread_t thread;
    int status;
    EXPECT(pthread_create(&thread, NULL, create_client, hosts) == 0);
    usleep(delay);
    pid_t child = fork();
    EXPECT(child >= 0);
    if (child == 0) {
        alarm(30);
        create_client(hosts);
        _exit(0);
    }
    EXPECT(waitpid(child, &status, 0) == child);
    EXPECT(WIFEXITED(status) && WEXITSTATUS(status) == 0);
    EXPECT(pthread_join(thread, NULL) == 0);
}

int main(int argc, char **argv)
{
    if (argc > 2) {
        fork_after((useconds_t)atoi(argv[2]), argv[1]);
        return 0;
    }
    /* The server runs in this process. Each attempt calls exec, so it inherits none of the
     * library's state. */
    char hosts[100], delay[20];
    snprintf(hosts, sizeof hosts, "%s", start_server(argc, argv));
    for (int microseconds = 5; microseconds <= 2000; microseconds += microseconds / 4 + 5) {
        int status;
        snprintf(delay, sizeof delay, "%d", microseconds);
        pid_t attempt = fork();
        EXPECT(attempt >= 0);
        if (attempt == 0) {
            execl(argv[0], argv[0], hosts, delay, (char *)NULL);
            _exit(127);
        }
        EXPECT(waitpid(attempt, &status, 0) == attempt);
        EXPECT(WIFEXITED(status) && WEXITSTATUS(status) == 0);
    }
    stop_server();
    return 0;
}
