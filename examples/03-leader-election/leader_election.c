/* Runs an election with two candidates. B becomes the leader when A resigns. */

#include <pinfold.h>
#include <stdio.h>
#include <stdlib.h>

static void check(pinfold_status_t status)
{
    if (status != PINFOLD_OK) {
        fprintf(stderr, "%s: %s\n", pinfold_status_name(status), pinfold_last_message());
        exit(1);
    }
}

static pinfold_client_t *connect_to(const char *hosts)
{
    pinfold_client_options_t options;
    check(pinfold_client_options_init(&options, sizeof options));
    options.hosts = hosts;
    options.renew_session = 1;
    pinfold_client_t *client;
    check(pinfold_client_connect(&options, &client));
    return client;
}

/* A's work. Returning while the term is held resigns and ends the run. A service would instead loop
 * while pinfold_client_holds returns 1, as in guides/leader.c. */
static pinfold_status_t lead_first(void *token, const pinfold_term_t *term)
{
    printf("A leads\n");
    *(int64_t *)token = term->token;
    pinfold_reply_t *reply;
    pinfold_status_t status = pinfold_election_leader(
        term->client, "/election", PINFOLD_ELECTION_LAYOUT_PINFOLD, PINFOLD_FOREVER, &reply);
    size_t length;
    const uint8_t *data = pinfold_reply_data(reply, &length);
    if (data != NULL)
        printf("leader is %.*s\n", (int)length, (const char *)data);
    pinfold_reply_free(reply);
    return status;
}

static pinfold_status_t lead_second(void *token, const pinfold_term_t *term)
{
    printf("B leads\n");
    printf("token grew: %s\n", term->token > *(int64_t *)token ? "true" : "false");
    return PINFOLD_OK;
}

int main(int argc, char **argv)
{
    pinfold_server_t *server = NULL;
    if (argc < 2)
        check(pinfold_server_start(NULL, &server));
    const char *hosts = argc < 2 ? pinfold_server_address(server) : argv[1];
    pinfold_client_t *a = connect_to(hosts);
    pinfold_client_t *b = connect_to(hosts);

    int64_t token = 0;
    pinfold_election_options_t options = {.size = sizeof options, .data = "A", .data_length = 1};
    check(pinfold_election_run(a, "/election", lead_first, &token, &options));
    printf("A resigned\n");
    options.data = "B";
    check(pinfold_election_run(b, "/election", lead_second, &token, &options));
    printf("done\n");

    check(pinfold_client_free(b));
    check(pinfold_client_free(a));
    check(pinfold_server_free(server));
    return 0;
}
