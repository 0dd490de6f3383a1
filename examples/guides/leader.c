/* A service that works only while it is the leader. Run several copies. */

#include <inttypes.h>
#include <pinfold.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static atomic_bool is_stopping;
static _Atomic uint64_t lost_term;

static void check(pinfold_status_t status)
{
    if (status != PINFOLD_OK) {
        fprintf(stderr, "%s: %s\n", pinfold_status_name(status), pinfold_last_message());
        exit(1);
    }
}

static void on_signal(int number)
{
    (void)number;
    is_stopping = 1;
}

/* Runs on the client's callback thread, before another process can be elected. */
static void on_event(void *user_data, const pinfold_recipe_event_t *event)
{
    (void)user_data;
    if (event->kind == PINFOLD_RECIPE_EVENT_LEADERSHIP_LOST)
        lost_term = event->recipe;
}

static void lead_one_term(pinfold_client_t *client, uint64_t terms)
{
    pinfold_listener_t listener = {.callback = on_event};
    pinfold_reply_t *reply;
    check(pinfold_election_next_term(client, terms, &listener, PINFOLD_FOREVER, &reply));
    uint64_t term = pinfold_reply_recipe(reply);
    int64_t token = pinfold_reply_token(reply);
    pinfold_reply_free(reply);

    signal(SIGINT, on_signal); /* A leader resigns before it exits. */
    printf("leading with token %" PRId64 "\n", token);
    while (lost_term != term && !is_stopping)
        usleep(100000); /* Do the leader's work here, in short steps. */
    signal(SIGINT, SIG_DFL);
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
    printf("process %d is a candidate\n", (int)getpid());

    while (!is_stopping)
        lead_one_term(client, terms);
    check(pinfold_client_free(client)); /* closes the session */
    return 0;
}
