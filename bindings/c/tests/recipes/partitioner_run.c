/* Tests when pinfold_partitioner_run calls the work again, when it returns, and how it stops. */

#include "../expect.h"

#include <signal.h>
#include <sys/wait.h>

enum { ITEM_COUNT = 6 };
static const char *const ITEMS[ITEM_COUNT] = {"a", "b", "c", "d", "e", "f"};

static const char *hosts;
static pinfold_client_t *client, *rival;
static atomic_int calls, running;
static tally_t began, ended;

/* A run on a thread of its own. */
typedef struct {
    pinfold_client_t *client;
    const char *path, *id;
    size_t item_count;
    pinfold_partition_fn work;
    pinfold_member_options_t options;
    atomic_int owned;
    pinfold_status_t status;
    pthread_t thread;
} member_t;

static void *run_member(void *data)
{
    member_t *member = data;
    member->options.size = sizeof member->options;
    member->status = pinfold_partitioner_run(member->client, member->path, member->id, ITEMS,
                                             member->item_count, member->work, member,
                                             &member->options);
    return NULL;
}

static void start(member_t *member)
{
    EXPECT(pthread_create(&member->thread, NULL, run_member, member) == 0);
}

static pinfold_status_t wait_for(member_t *member)
{
    EXPECT(pthread_join(member->thread, NULL) == 0);
    return member->status;
}

static void stop(member_t *member)
{
    EXPECT_OK(pinfold_partitioner_stop(member->client, member->path));
    EXPECT_OK(wait_for(member));
}

/* Runs the member "one" with the first `item_count` items on this thread. */
static pinfold_status_t run(const char *path, size_t item_count, pinfold_partition_fn work)
{
    calls = 0;
    return pinfold_partitioner_run(client, path, "one", ITEMS, item_count, work, NULL, NULL);
}

static bool exists(const char *path)
{
    return pinfold_client_get(rival, path, NULL, SOON, NULL) == PINFOLD_OK;
}

static pinfold_status_t write_to(const char *path, const pinfold_term_t *term)
{
    pinfold_multi_t *ops = pinfold_multi_new();
    EXPECT_OK(pinfold_multi_set(ops, path, "", 0, PINFOLD_ANY_VERSION));
    pinfold_status_t status = pinfold_hold_write(term->client, term->recipe, ops, SOON, NULL);
    EXPECT_OK(pinfold_multi_free(ops));
    return status;
}

static pinfold_status_t forbidden(void *user_data, const char *item, const pinfold_term_t *term)
{
    (void)user_data, (void)item, (void)term;
    EXPECT(!"the work must not be called");
    return PINFOLD_OK;
}

static pinfold_status_t write_last_step(void *data, const char *item, const pinfold_term_t *term)
{
    member_t *member = data;
    (void)item;
    member->owned++;
    EXPECT(pinfold_term_wait_lost(term, SOON) == 1);
    EXPECT(!pinfold_client_holds(term->client, term->recipe));
    EXPECT_OK(write_to("/status", term));
    member->owned--;
    return PINFOLD_OK;
}

static void wait_until_owned(member_t *member, int count)
{
    for (int ms = 0; ms < SOON && member->owned != count; ms++)
        usleep(1000);
    EXPECT(member->owned == count);
}

static void revoked_work_writes_its_last_step_and_shares_are_even(void)
{
    /* The default division would give all items to the second member. */
    member_t one = {client, "/even", "1", ITEM_COUNT, write_last_step, .options = {.even = 1}};
    member_t two = {rival, "/even", "5", ITEM_COUNT, write_last_step,
                    .options = {.even = 1, .capacity = 5}};
    start(&one);
    wait_until_owned(&one, ITEM_COUNT);
    start(&two);
    wait_until_owned(&two, 5);
    EXPECT(one.owned == 1);

    stop(&two);
    EXPECT(two.owned == 0 && !exists("/even/members/5"));
    wait_until_owned(&one, ITEM_COUNT);
    stop(&one);
}

static pinfold_status_t expire(void *user_data, const char *item, const pinfold_term_t *term)
{
    (void)user_data, (void)item;
    EXPECT_OK(pinfold_server_expire_session(test_server, pinfold_client_session_id(term->client)));
    EXPECT(pinfold_term_wait_lost(term, SOON) == 1);
    pinfold_status_t status = write_to("/status", term);
    EXPECT(status != PINFOLD_OK);
    return status;
}

static pinfold_status_t end_in_each_way(void *data, const char *item, const pinfold_term_t *term)
{
    static int64_t token;
    static char path[256];
    EXPECT(term->token > token && exists(term->path) && (calls == 0 || !exists(path)));
    token = term->token;
    snprintf(path, sizeof path, "%s", term->path);

    switch (++calls) {
    case 1:
        return PINFOLD_OK;
    case 2:
        return PINFOLD_ERR_CONNECTION_LOSS;
    case 3:
        return expire(data, item, term);
    default:
        return pinfold_partitioner_stop(term->client, "/again");
    }
}

static void item_is_claimed_again_after_a_return_an_outage_and_a_loss(void)
{
    EXPECT_OK(run("/again", 1, end_in_each_way));
    EXPECT(calls == 4);
}

static pinfold_status_t fail_after_a(void *user_data, const char *item, const pinfold_term_t *term)
{
    (void)user_data;
    if (strcmp(item, "a") == 0) {
        tally_wait(&began);
        return write_to("/missing", term);
    }
    running++;
    tally_post(&began);
    EXPECT(pinfold_term_wait_lost(term, SOON) == 1);
    EXPECT_OK(write_to("/status", term));
    running--;
    return 7;
}

static void first_error_stops_all_work(void)
{
    EXPECT_STATUS(PINFOLD_ERR_NO_NODE, run("/failing", 2, fail_after_a));
    /* pinfold.hpp parses this prefix. */
    const char *const prefix = "the work for the item \"a\" failed: ";
    EXPECT(strncmp(pinfold_last_message(), prefix, strlen(prefix)) == 0);
    EXPECT(strcmp(pinfold_last_path(), "/missing") == 0);
    EXPECT(running == 0 && !exists("/failing/members/one"));
}

static void earlier_stop_ends_one_run(void)
{
    EXPECT_OK(pinfold_partitioner_stop(client, "/early"));
    EXPECT_OK(run("/early", ITEM_COUNT, forbidden));
    EXPECT(!exists("/early"));

    EXPECT_OK(pinfold_election_stop(client, "/early"));
    EXPECT_STATUS(PINFOLD_ERR_NO_NODE, run("/early", 2, fail_after_a));
}

/* Waits until a run at `path` has begun to join. */
static void wait_for_claims(const char *path)
{
    char claims[64];
    snprintf(claims, sizeof claims, "%s/claims", path);
    for (int ms = 0; ms < SOON && !exists(claims); ms++)
        usleep(1000);
}

static uint64_t take_id(const char *members)
{
    pinfold_reply_t *reply;
    EXPECT_OK(pinfold_group_join(rival, members, "one", NULL, 0, 1, NULL, SOON, &reply));
    return recipe_of(reply);
}

static void run_that_waits_to_join_stops_at_a_signal(void)
{
    take_id("/taken/members");
    member_t one = {client, "/taken", "one", 1, forbidden, .options = {.stop_on_signals = 1}};
    start(&one);
    wait_for_claims("/taken");
    kill(getpid(), SIGINT);
    EXPECT_OK(wait_for(&one));
}

static void run_that_waits_to_join_survives_an_expiry(void)
{
    uint64_t membership = take_id("/later/members");
    member_t one = {client, "/later", "one", 1, write_last_step, .options = {0}};
    start(&one);
    wait_for_claims("/later");
    EXPECT_OK(pinfold_server_expire_session(test_server, pinfold_client_session_id(client)));
    EXPECT_OK(pinfold_group_leave(rival, membership, SOON, NULL));
    wait_until_owned(&one, 1);
    stop(&one);
}

static pinfold_status_t signal_self(void *data, const char *item, const pinfold_term_t *term)
{
    /* A child neither blocks nor catches the signal. */
    pid_t child = fork();
    EXPECT(child >= 0);
    if (child == 0)
        _exit((int)sleep(30));
    int status;
    EXPECT(kill(child, SIGTERM) == 0 && waitpid(child, &status, 0) == child);
    EXPECT(WIFSIGNALED(status) && WTERMSIG(status) == SIGTERM);

    kill(getpid(), SIGTERM);
    return write_last_step(data, item, term);
}

static void signal_leaves_after_the_step(void)
{
    member_t one = {client, "/signal", "one", 1, signal_self, .options = {.stop_on_signals = 1}};
    run_member(&one);
    EXPECT_OK(one.status);
    EXPECT(!exists("/signal/members/one") && signal(SIGTERM, SIG_DFL) == SIG_DFL);
}

static void stop_does_not_wait_for_an_outage(void)
{
    pinfold_client_options_t options = options_for(hosts);
    pinfold_client_t *cut_off;
    EXPECT_OK(pinfold_server_cut_link(test_server, 0));
    EXPECT_OK(pinfold_client_open(&options, &cut_off));
    member_t one = {cut_off, "/outage", "one", 1, forbidden, .options = {0}};
    start(&one);
    /* No event shows that the run has begun, and the test holds in either order. */
    usleep(100000);
    stop(&one);
    EXPECT_OK(pinfold_server_restore_link(test_server, 0));
    EXPECT_OK(pinfold_client_free(cut_off));
}

static void block_callbacks(void *user_data, const pinfold_reply_t *reply)
{
    (void)user_data, (void)reply;
    EXPECT_STATUS(PINFOLD_ERR_WOULD_DEADLOCK, run("/nested", 1, forbidden));
    tally_post(&began);
    tally_wait(&ended);
}

static void run_needs_no_callbacks(void)
{
    pinfold_client_options_t options = options_for(hosts);
    options.callbacks = PINFOLD_CALLBACKS_POLL;
    pinfold_client_t *polled;
    EXPECT_OK(pinfold_client_connect(&options, &polled));
    EXPECT_OK(pinfold_client_get_async(client, "/", NULL, block_callbacks, NULL, NULL));
    tally_wait(&began);

    member_t one = {client, "/blocked", "one", 2, write_last_step, .options = {.even = 1}};
    member_t two = {polled, "/blocked", "two", 2, write_last_step, .options = {.even = 1}};
    start(&one);
    wait_until_owned(&one, 2);
    start(&two);
    wait_until_owned(&two, 1);
    stop(&one);
    wait_until_owned(&two, 2);
    stop(&two);

    tally_post(&ended);
    EXPECT_OK(pinfold_client_free(polled));
}

/* Uses three quarters of the default stack of a pthread. */
static pinfold_status_t fill_stack(void *user_data, const char *item, const pinfold_term_t *term)
{
    (void)user_data, (void)item, (void)term;
    pthread_attr_t attributes;
    size_t size;
    EXPECT(pthread_attr_init(&attributes) == 0);
    EXPECT(pthread_attr_getstacksize(&attributes, &size) == 0);
    volatile char buffer[size / 4 * 3];
    for (size_t i = sizeof buffer; i > 1024; i -= 1024)
        buffer[i - 1] = 7;
    return buffer[sizeof buffer - 1];
}

static void bad_input_is_rejected_before_joining(void)
{
    const pinfold_status_t invalid = PINFOLD_ERR_INVALID_ARGUMENT;
    EXPECT_STATUS(invalid, run("/bad", 1, NULL));
    EXPECT_STATUS(invalid, run(NULL, 1, forbidden));
    EXPECT_STATUS(invalid, run("bad", 1, forbidden));
    EXPECT(strstr(pinfold_last_message(), "must start with") != NULL);
    EXPECT_STATUS(invalid, pinfold_partitioner_stop(client, NULL));

    const char *const nested[] = {"a/b"}, *const missing[] = {NULL};
    const struct {
        const char *id;
        const char *const *items;
        size_t size;
    } cases[] = {{NULL, ITEMS, 8},   {"o/ne", ITEMS, 8},  {"one", NULL, 8},
                 {"one", nested, 8}, {"one", missing, 8}, {"one", ITEMS, 0}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const pinfold_member_options_t options = {.size = cases[i].size};
        EXPECT_STATUS(invalid, pinfold_partitioner_run(client, "/bad", cases[i].id, cases[i].items,
                                                       1, forbidden, NULL, &options));
    }
    EXPECT(!exists("/bad"));
}

static pinfold_status_t remove_member(void *user_data, const char *item, const pinfold_term_t *term)
{
    (void)user_data, (void)item;
    EXPECT_OK(pinfold_client_delete(rival, "/removed/members/one", -1, SOON, NULL));
    EXPECT(pinfold_term_wait_lost(term, SOON) == 1);
    return PINFOLD_OK;
}

static pinfold_status_t free_client(void *user_data, const char *item, const pinfold_term_t *term)
{
    (void)user_data, (void)item;
    EXPECT_OK(pinfold_client_free(term->client));
    EXPECT(pinfold_term_wait_lost(term, SOON) == 1);
    return PINFOLD_OK;
}

static void run_ends_with_its_membership_or_client(void)
{
    EXPECT_STATUS(PINFOLD_ERR_CLAIM_LOST, run("/removed", 1, remove_member));
    EXPECT_STATUS(PINFOLD_ERR_CLOSED, run("/closed", 1, free_client));

    client = connect_to(hosts);
    EXPECT_STATUS(PINFOLD_ERR_SESSION_EXPIRED, run("/expired", 1, expire));
    EXPECT(strstr(pinfold_last_message(), "renew_session") != NULL);
    EXPECT_STATUS(PINFOLD_ERR_SESSION_EXPIRED, run("/unjoined", 1, forbidden));
    EXPECT(!exists("/unjoined"));
}

int main(void)
{
    hosts = start_server(1, NULL);
    pinfold_client_options_t options = options_for(hosts);
    options.renew_session = 1;
    EXPECT_OK(pinfold_client_connect(&options, &client));
    rival = connect_to(hosts);
    tally_init(&began);
    tally_init(&ended);
    create_node(rival, "/status", "");

    revoked_work_writes_its_last_step_and_shares_are_even();
    item_is_claimed_again_after_a_return_an_outage_and_a_loss();
    first_error_stops_all_work();
    earlier_stop_ends_one_run();
    run_that_waits_to_join_stops_at_a_signal();
    run_that_waits_to_join_survives_an_expiry();
    signal_leaves_after_the_step();
    run_needs_no_callbacks();
    EXPECT_STATUS(7, run("/stack", 1, fill_stack));
    bad_input_is_rejected_before_joining();
    run_ends_with_its_membership_or_client();
    stop_does_not_wait_for_an_outage();

    EXPECT_OK(pinfold_client_free(client));
    EXPECT_OK(pinfold_client_free(rival));
    stop_server();
    return 0;
}
