/* Tests pinfold_watch_data and pinfold_watch_children, and that streams report why they end. */

#include "../expect.h"

static pinfold_client_t *client, *writer;
static uint64_t watch;
static char state[64];
static tally_t reported;
static const pinfold_acl_t unreadable = {PINFOLD_PERM_WRITE, "world", "anyone"};

static void expect_state(const char *expected)
{
    tally_wait(&reported);
    EXPECT(strcmp(state, expected) == 0);
}

static void on_data(void *user_data, const uint8_t *data, size_t length, const pinfold_stat_t *stat)
{
    (void)user_data;
    EXPECT((data == NULL) == (stat == NULL));
    snprintf(state, sizeof state, "%.*s", stat ? (int)length : 6, stat ? (char *)data : "absent");
    if (strcmp(state, "fail") == 0)
        EXPECT_OK(pinfold_callback_failed("expected by the test"));
    if (strcmp(state, "close") == 0)
        EXPECT_OK(pinfold_watch_close(client, watch));
    tally_post(&reported);
}

static void on_children(void *user_data, const char *const *names, size_t count)
{
    (void)user_data;
    state[0] = '\0';
    for (size_t i = 0; i < count; i++)
        strcat(state, names[i]);
    tally_post(&reported);
}

static void on_error(void *user_data, pinfold_status_t status, const char *message)
{
    (void)user_data;
    EXPECT(strstr(message, "/denied") != NULL);
    snprintf(state, sizeof state, "%s", pinfold_status_name(status));
    tally_post(&reported);
}

static void on_event(void *user_data, const pinfold_recipe_event_t *event)
{
    EXPECT(event->kind == PINFOLD_RECIPE_EVENT_ENDED);
    on_error(user_data, event->status, event->reason);
}

static const pinfold_watch_options_t options = {
    .size = sizeof options, .on_error = on_error, .destroy = count_release};

static void set_and_expect(const char *data)
{
    EXPECT_OK(pinfold_client_set(writer, "/data", data, strlen(data), -1, SOON, NULL));
    expect_state(data);
}

static void watch_survives_a_failure_and_an_expiry_until_its_callback_closes_it(void)
{
    EXPECT_OK(pinfold_watch_data(client, "/data", on_data, NULL, &options, &watch));
    expect_state("absent");
    create_node(writer, "/data", "");
    expect_state("");
    set_and_expect("fail");
    EXPECT_OK(pinfold_server_expire_session(test_server, pinfold_client_session_id(client)));
    set_and_expect("close");
    wait_for_releases(1);
    EXPECT_STATUS(PINFOLD_ERR_INVALID_HANDLE, pinfold_watch_close(client, watch));
}

static void children_are_sorted_and_close_waits_for_the_callback(void)
{
    create_node(writer, "/data/b", "");
    EXPECT_OK(pinfold_watch_children(client, "/data", on_children, NULL, &options, &watch));
    expect_state("b");
    create_node(writer, "/data/a", "");
    expect_state("ab");
    EXPECT_OK(pinfold_watch_close(client, watch));
    EXPECT(released == 2);
}

static void errors_are_reported(void)
{
    EXPECT_OK(pinfold_watch_data(client, "/denied", on_data, NULL, &options, NULL));
    expect_state("absent");
    EXPECT_OK(pinfold_client_create(writer, "/denied", "", 0, 0, &unreadable, 1, SOON, NULL));
    expect_state("NO_AUTH");
    EXPECT_STATUS(PINFOLD_ERR_NO_AUTH,
                  pinfold_watch_children(client, "/denied", on_children, NULL, &options, &watch));
    EXPECT(watch == 0);
    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT,
                  pinfold_watch_data(client, "/data", NULL, NULL, &options, NULL));
    EXPECT_STATUS(PINFOLD_ERR_INVALID_ARGUMENT,
                  pinfold_watch_data(client, "data", on_data, NULL, &options, NULL));
    wait_for_releases(6);

    pinfold_listener_t listener = {on_event, NULL, NULL};
    EXPECT_OK(pinfold_election_observe(client, "/denied", 0, &listener, SOON, NULL));
    expect_state("NO_AUTH");
    EXPECT_OK(pinfold_group_watch(client, "/denied", &listener, SOON, NULL));
    expect_state("NO_AUTH");
}

int main(void)
{
    pinfold_client_options_t client_options = options_for(start_server(1, NULL));
    client_options.session_timeout_ms = 4000;
    EXPECT_OK(pinfold_client_connect(&client_options, &client));
    writer = connect_to(client_options.hosts);
    tally_init(&reported);
    watch_survives_a_failure_and_an_expiry_until_its_callback_closes_it();
    children_are_sorted_and_close_waits_for_the_callback();
    errors_are_reported();
    EXPECT_OK(pinfold_client_free(client));
    EXPECT_OK(pinfold_client_free(writer));
    stop_server();
    return 0;
}
