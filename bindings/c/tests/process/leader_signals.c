/* Tests how an election's stop_on_signals shares the signals with its process and its children. */

#include "../expect.h"

#include <signal.h>
#include <sys/wait.h>

static atomic_int handled;
static tally_t warned;

static void own_handler(int number)
{
    (void)number;
    handled++;
}

static pinfold_status_t signal_twice(void *user_data, const pinfold_term_t *term)
{
    (void)user_data;
    raise(SIGTERM);
    raise(SIGTERM);
    EXPECT(pinfold_term_wait_lost(term, SOON) == 1 && handled == 0);
    return PINFOLD_OK;
}

static pinfold_status_t ignore_the_stop(void *user_data, const pinfold_term_t *term)
{
    (void)user_data, (void)term;
    for (handled = 0; handled == 0; usleep(50000))
        raise(SIGTERM);
    return PINFOLD_OK;
}

static pinfold_status_t terminate_a_child(void *user_data, const pinfold_term_t *term)
{
    (void)user_data, (void)term;
    pid_t child = fork();
    EXPECT(child >= 0);
    if (child == 0)
        _exit((int)sleep(30));
    int status;
    EXPECT(kill(child, SIGTERM) == 0 && waitpid(child, &status, 0) == child);
    EXPECT(WIFSIGNALED(status) && WTERMSIG(status) == SIGTERM);
    return PINFOLD_OK;
}

static void on_children(void *calls, const char *const *names, size_t count)
{
    (void)names, (void)count;
    usleep(50000);
    ++*(atomic_int *)calls;
}

static void on_log(void *user_data, int32_t level, const char *source, const char *message)
{
    (void)user_data, (void)level, (void)source;
    if (strstr(message, "forked with a watch") != NULL)
        tally_post(&warned);
}

int main(void)
{
    pinfold_client_t *client = connect_to(start_server(1, NULL));
    tally_init(&warned);
    EXPECT_OK(pinfold_log_listen(PINFOLD_LOG_LEVEL_WARNING, on_log, NULL, NULL));
    atomic_int calls = 0;
    const pinfold_watch_options_t waiting = {.size = sizeof waiting, .wait = 1};
    EXPECT_OK(pinfold_watch_children(client, "/absent", on_children, &calls, &waiting, NULL));
    EXPECT(calls == 1);

    const pinfold_election_options_t options = {.size = sizeof options, .stop_on_signals = 1};
    EXPECT_OK(pinfold_election_run(client, "/run", terminate_a_child, NULL, &options));
    tally_wait(&warned);

    const struct sigaction action = {.sa_handler = own_handler};
    EXPECT(sigaction(SIGTERM, &action, NULL) == 0);
    EXPECT_OK(pinfold_election_run(client, "/run", signal_twice, NULL, &options));
    EXPECT(handled == 1);
    EXPECT_OK(pinfold_election_run(client, "/run", ignore_the_stop, NULL, &options));
    EXPECT_OK(pinfold_client_free(client));
    stop_server();
    return 0;
}
