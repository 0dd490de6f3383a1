/* A service that works only while it is the leader. Run several copies. */

#define _POSIX_C_SOURCE 200809L
#include <inttypes.h>
#include <pinfold.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static atomic_bool is_stopping;
static sigset_t stop_signals;
/* Held during a term, so that the leader finishes its step before it resigns. */
static pthread_mutex_t leading = PTHREAD_MUTEX_INITIALIZER;

static void check(pinfold_status_t status)
{
    if (status != PINFOLD_OK) {
        fprintf(stderr, "%s: %s\n", pinfold_status_name(status), pinfold_last_message());
        exit(1);
    }
}

/* Closes the session after SIGTERM or Ctrl-C, so that another process takes over at once. */
static void *stop_on_signal(void *client)
{
    int number;
    sigwait(&stop_signals, &number);
    is_stopping = 1;
    pthread_mutex_lock(&leading);
    pinfold_client_close(client);
    pthread_mutex_unlock(&leading);
    return NULL;
}

static void lead_one_term(pinfold_client_t *client, uint64_t terms)
{
    pinfold_reply_t *reply;
    pinfold_status_t status =
        pinfold_election_next_term(client, terms, NULL, PINFOLD_FOREVER, &reply);
    uint64_t term = pinfold_reply_recipe(reply);
    int64_t token = pinfold_reply_token(reply);
    pinfold_reply_free(reply);
    if (is_stopping)
        return;
    check(status);

    pthread_mutex_lock(&leading);
    printf("leading with token %" PRId64 "\n", token);
    while (!is_stopping && pinfold_client_holds(client, term))
        nanosleep(&(struct timespec){.tv_nsec = 100000000}, NULL); /* one short step of work */
    pthread_mutex_unlock(&leading);
    printf("lost leadership\n");
}

int main(void)
{
    setvbuf(stdout, NULL, _IOLBF, 0);
    const char *hosts = getenv("PINFOLD_HOSTS");
    pinfold_client_options_t options;
    check(pinfold_client_options_init(&options, sizeof options));
    options.hosts = hosts ? hosts : "127.0.0.1:2181";
    pinfold_client_t *client;
    check(pinfold_client_connect(&options, &client));

    pinfold_reply_t *reply;
    check(pinfold_election_terms(client, "/guide/leader", NULL, 0, PINFOLD_ELECTION_LAYOUT_PINFOLD,
                                 PINFOLD_NO_PRIORITY, NULL, PINFOLD_FOREVER, &reply));
    uint64_t terms = pinfold_reply_recipe(reply);
    pinfold_reply_free(reply);

    sigemptyset(&stop_signals);
    sigaddset(&stop_signals, SIGINT);
    sigaddset(&stop_signals, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &stop_signals, NULL);
    pthread_t stopper;
    if (pthread_create(&stopper, NULL, stop_on_signal, client) != 0)
        return 1;

    printf("process %d is a candidate\n", (int)getpid());

    while (!is_stopping)
        lead_one_term(client, terms);
    pthread_join(stopper, NULL);
    check(pinfold_client_free(client)); /* waits until the session is closed */
    return 0;
}
