/* Tests pinfold_election_run: when it campaigns again, when it returns, and how it stops. */

#include "../expect.h"

#include <signal.h>

static pinfold_client_t *client, *rival;
static int terms;
static tally_t logged;

static pinfold_status_t write_to(const char *path, const pinfold_term_t *term)
{
    pinfold_multi_t *ops = pinfold_multi_new();
    EXPECT_OK(pinfold_multi_set(ops, path, "", 0, PINFOLD_ANY_VERSION));
    pinfold_status_t status = pinfold_hold_write(term->client, term->recipe, ops, SOON, NULL);
    EXPECT_OK(pinfold_multi_free(ops));
    return status;
}

static int64_t leader_token(void)
{
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_election_leader(rival, "/run", 0, SOON, &reply));
    int64_t token = pinfold_reply_token(reply);
    EXPECT_OK(pinfold_reply_free(reply));
    return token;
}

static pinfold_status_t expire(void *user_data, const pinfold_term_t *term)
{
    (void)user_data;
    EXPECT(pinfold_term_wait_lost(term, 1) == 0);
    EXPECT_OK(pinfold_server_expire_session(test_server, pinfold_client_session_id(term->client)));
    EXPECT(pinfold_term_wait_lost(term, PINFOLD_FOREVER) == 1);
    return PINFOLD_OK;
}

static pinfold_status_t fail_in_each_way(void *user_data, const pinfold_term_t *term)
{
    switch (++terms) {
    case 1:
        EXPECT_OK(pinfold_client_delete(rival, term->path, PINFOLD_ANY_VERSION, SOON, NULL));
        return write_to("/status", term);
    case 2:
        return PINFOLD_ERR_CONNECTION_LOSS;
    case 3:
        return expire(user_data, term);
    default:
        return write_to("/missing", term);
    }
}

static void only_an_unrelated_error_ends_the_run(void)
{
    EXPECT_STATUS(PINFOLD_ERR_NO_NODE,
                  pinfold_election_run(client, "/run", fail_in_each_way, NULL, NULL));
    EXPECT(strcmp(pinfold_last_path(), "/missing") == 0);
    EXPECT(strstr(pinfold_last_message(), "NO_NODE") == NULL);
    EXPECT(terms == 4 && leader_token() == 0);
}

static pinfold_status_t time_out_once(void *count, const pinfold_term_t *term)
{
    EXPECT(pinfold_election_is_leader(client, "/run"));
    EXPECT(!pinfold_election_is_leader(client, "/ru"));
    if (++*(int *)count > 1)
        return PINFOLD_OK;
    EXPECT_OK(pinfold_server_pause_link(test_server, 0));
    pinfold_status_t status = pinfold_client_set(term->client, "/status", "", 0, -1, 50, NULL);
    EXPECT_OK(pinfold_server_restore_link(test_server, 0));
    return status;
}

static void timeout_of_a_request_ends_only_the_term(void)
{
    int count = 0;
    EXPECT_OK(pinfold_election_run(client, "/run", time_out_once, &count, NULL));
    EXPECT(count == 2 && !pinfold_election_is_leader(client, "/run"));
}

static pinfold_status_t finish_step_after_signal(void *user_data, const pinfold_term_t *term)
{
    (void)user_data;
    kill(getpid(), SIGTERM);
    EXPECT(pinfold_term_wait_lost(term, PINFOLD_FOREVER) == 1);
    EXPECT(!pinfold_client_holds(term->client, term->recipe));
    EXPECT_OK(write_to("/status", term));
    EXPECT(leader_token() == term->token);
    return PINFOLD_OK;
}

static void *run_until_signal(void *unused)
{
    pinfold_election_options_t options = {.size = sizeof options, .stop_on_signals = 1};
    EXPECT_OK(pinfold_election_run(client, "/run", finish_step_after_signal, NULL, &options));
    return unused;
}

static void signal_resigns_after_the_step_on_any_thread(void)
{
    run_until_signal(NULL);
    pthread_t thread;
    EXPECT(pthread_create(&thread, NULL, run_until_signal, NULL) == 0);
    EXPECT(pthread_join(thread, NULL) == 0);
    EXPECT(leader_token() == 0);
    EXPECT(signal(SIGTERM, SIG_DFL) == SIG_DFL);
}

static pinfold_status_t give_up(void *user_data, const pinfold_term_t *term)
{
    (void)user_data, (void)term;
    return 7;
}

static void stop_second_candidate(void *user_data, const char *const *names, size_t count)
{
    (void)user_data, (void)names;
    EXPECT_STATUS(PINFOLD_ERR_WOULD_DEADLOCK,
                  pinfold_election_run(client, "/other", give_up, NULL, NULL));
    if (count == 2)
        EXPECT_OK(pinfold_election_stop(client, "/taken"));
}

static void stop_ends_one_run_that_does_not_lead(void)
{
    EXPECT_OK(pinfold_election_stop(client, "/run"));
    EXPECT_OK(pinfold_election_run(client, "/run", give_up, NULL, NULL));
    EXPECT_STATUS(7, pinfold_election_run(client, "/run", give_up, NULL, NULL));

    uint64_t watch;
    EXPECT_OK(pinfold_election_campaign(rival, "/taken", NULL, 0, 0, -1, NULL, SOON, NULL));
    EXPECT_OK(pinfold_watch_children(client, "/taken", stop_second_candidate, NULL, NULL, &watch));
    EXPECT_OK(pinfold_election_run(client, "/taken", give_up, NULL, NULL));
    EXPECT_OK(pinfold_watch_close(client, watch));
}

static void bad_input_is_rejected(void)
{
    const pinfold_status_t invalid = PINFOLD_ERR_INVALID_ARGUMENT;
    EXPECT_STATUS(invalid, pinfold_election_run(client, "/run", NULL, NULL, NULL));
    EXPECT_STATUS(invalid, pinfold_election_run(client, NULL, give_up, NULL, NULL));
    const size_t size = sizeof(pinfold_election_options_t);
    const pinfold_election_options_t options[] = {
        {.size = 0},
        {.size = size, .layout = 99},
        {.size = size, .priority = 1},
        {.size = size, .has_priority = 1, .priority = 1000},
    };
    for (size_t i = 0; i < sizeof options / sizeof options[0]; i++)
        EXPECT_STATUS(invalid, pinfold_election_run(client, "/run", give_up, NULL, &options[i]));
    pinfold_acl_t read = {PINFOLD_PERM_READ, "world", "anyone"};
    EXPECT_OK(pinfold_client_create(rival, "/denied", "", 0, 0, &read, 1, SOON, NULL));
    EXPECT_STATUS(PINFOLD_ERR_NO_AUTH,
                  pinfold_election_run(client, "/denied", give_up, NULL, NULL));
}

static pinfold_status_t close_client(void *user_data, const pinfold_term_t *term)
{
    (void)user_data;
    return pinfold_client_close(term->client);
}

static void run_ends_with_its_client(void)
{
    EXPECT_STATUS(PINFOLD_ERR_SESSION_EXPIRED,
                  pinfold_election_run(rival, "/run", expire, NULL, NULL));
    EXPECT(strstr(pinfold_last_message(), "renew_session") != NULL);
    EXPECT_STATUS(PINFOLD_ERR_CLOSED,
                  pinfold_election_run(client, "/run", close_client, NULL, NULL));
}

static void on_log(void *fragment, int32_t level, const char *source, const char *message)
{
    (void)level, (void)source;
    if (strstr(message, fragment) != NULL)
        tally_post(&logged);
}

static pinfold_status_t ignore_loss(void *user_data, const pinfold_term_t *term)
{
    EXPECT_OK(pinfold_client_delete(rival, term->path, PINFOLD_ANY_VERSION, SOON, NULL));
    tally_wait(&logged);
    return give_up(user_data, term);
}

static void work_that_outlives_its_term_is_logged(void)
{
    EXPECT_OK(pinfold_log_listen(PINFOLD_LOG_LEVEL_ERROR, on_log, "still running", NULL));
    EXPECT_STATUS(7, pinfold_election_run(client, "/run", ignore_loss, NULL, NULL));
}

static void terms_warn_once(pinfold_client_t *expired)
{
    EXPECT_OK(pinfold_log_listen(PINFOLD_LOG_LEVEL_WARNING, on_log, "renew_session", NULL));
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_election_terms(expired, "/run", NULL, 0, 0, -1, NULL, SOON, &reply));
    uint64_t candidate = recipe_of(reply);
    for (int i = 0; i < 3; i++)
        EXPECT_OK(pinfold_election_next_term(expired, candidate, NULL, SOON, NULL));
    tally_wait(&logged);
    EXPECT_OK(pinfold_log_listen(0, NULL, NULL, NULL));
    EXPECT(!tally_take(&logged, 0));
}

int main(void)
{
    pinfold_client_options_t options = options_for(start_server(1, NULL));
    options.renew_session = 1;
    EXPECT_OK(pinfold_client_connect(&options, &client));
    rival = connect_to(options.hosts);
    tally_init(&logged);
    create_node(rival, "/status", "");
    only_an_unrelated_error_ends_the_run();
    timeout_of_a_request_ends_only_the_term();
    signal_resigns_after_the_step_on_any_thread();
    stop_ends_one_run_that_does_not_lead();
    bad_input_is_rejected();
    work_that_outlives_its_term_is_logged();
    run_ends_with_its_client();
    terms_warn_once(rival);
    EXPECT_OK(pinfold_client_free(client));
    EXPECT_OK(pinfold_client_free(rival));
    stop_server();
    return 0;
}
