/* Tests pinfold_watch_owners, the data of a partitioner's member, and pinfold_tree_put. */

#include "../expect.h"

#include <stdatomic.h>
#include <stddef.h>

static const char *const ITEMS[] = {"y", "x"};

static pinfold_client_t *client;
static const char *expected_data;
static _Atomic int64_t listed_tokens[2];
static tally_t all_listed, none_listed;

static void on_owners(void *user_data, const pinfold_owner_t *const *owners, size_t count)
{
    (void)user_data;
    if (count == 0)
        tally_post(&none_listed);
    if (count < 2)
        return;
    for (size_t i = 0; i < count; i++) {
        const pinfold_owner_t *owner = owners[i];
        EXPECT(owner->size == sizeof *owner);
        EXPECT(strcmp(owner->item, i == 0 ? "x" : "y") == 0 && strcmp(owner->id, "one") == 0);
        EXPECT(owner->data != NULL && owner->data_length == strlen(expected_data));
        EXPECT(memcmp(owner->data, expected_data, owner->data_length) == 0);
        listed_tokens[i] = owner->token;
    }
    tally_post(&all_listed);
}

/* The work of "x" stops the run once the watch has listed both items. */
static pinfold_status_t own(void *path, const char *item, const pinfold_term_t *term)
{
    if (strcmp(item, "x") == 0) {
        tally_wait(&all_listed);
        EXPECT_OK(pinfold_partitioner_stop(client, path));
    }
    EXPECT(pinfold_term_wait_lost(term, SOON) == 1);
    EXPECT(listed_tokens[item[0] - 'x'] == term->token);
    return PINFOLD_OK;
}

static void expect_owners(char *path, const pinfold_member_options_t *member, const char *data)
{
    const pinfold_watch_options_t options = {.size = sizeof options, .wait = 1};
    uint64_t watch;
    expected_data = data;
    EXPECT_OK(pinfold_watch_owners(client, path, on_owners, NULL, &options, &watch));
    EXPECT(tally_take(&none_listed, 0));
    EXPECT_OK(pinfold_partitioner_run(client, path, "one", ITEMS, 2, own, path, member));
    EXPECT_OK(pinfold_watch_close(client, watch));
    while (tally_take(&all_listed, 0) || tally_take(&none_listed, 0)) {
    }
}

static void owners_have_the_data_of_their_member(void)
{
    pinfold_member_options_t member = {.size = sizeof member, .data = "host:80", .data_length = 7};
    expect_owners("/with-data", &member, "host:80");

    /* A program that was compiled with an earlier header has no such fields. */
    member.size = offsetof(pinfold_member_options_t, data);
    expect_owners("/without-data", &member, "");
}

static void put_creates_or_replaces(void)
{
    const char *const values[] = {"one", "two"};
    for (int32_t version = 0; version < 2; version++) {
        EXPECT_OK(pinfold_tree_put(client, "/settings/a", values[version], 3, SOON, NULL));
        pinfold_reply_t *reply;
        EXPECT_OK(pinfold_client_get(client, "/settings/a", NULL, SOON, &reply));
        size_t length;
        const void *data = pinfold_reply_data(reply, &length);
        EXPECT(length == 3 && memcmp(data, values[version], length) == 0);
        pinfold_stat_t stat;
        EXPECT(pinfold_reply_stat(reply, &stat) && stat.version == version);
        pinfold_reply_free(reply);
    }
}

static void bad_arguments_are_refused(void)
{
    const pinfold_status_t invalid = PINFOLD_ERR_INVALID_ARGUMENT;
    EXPECT_STATUS(invalid, pinfold_watch_owners(client, "/bad", NULL, NULL, NULL, NULL));
    EXPECT_STATUS(invalid, pinfold_watch_owners(client, NULL, on_owners, NULL, NULL, NULL));
    EXPECT_STATUS(invalid, pinfold_watch_owners(client, "bad", on_owners, NULL, NULL, NULL));
    EXPECT_STATUS(invalid, pinfold_tree_put(client, "/bad", NULL, 1, SOON, NULL));
    EXPECT_STATUS(invalid, pinfold_tree_put(client, "/bad", "", SIZE_MAX, SOON, NULL));

    const pinfold_member_options_t member = {.size = sizeof member, .data_length = 1};
    EXPECT_STATUS(invalid,
                  pinfold_partitioner_run(client, "/bad", "one", ITEMS, 2, own, NULL, &member));
    EXPECT(strstr(pinfold_last_message(), "options.data is NULL") != NULL);
}

int main(int argc, char **argv)
{
    client = connect_to(start_server(argc, argv));
    tally_init(&all_listed);
    tally_init(&none_listed);
    owners_have_the_data_of_their_member();
    put_creates_or_replaces();
    bad_arguments_are_refused();
    EXPECT_OK(pinfold_client_free(client));
    stop_server();
    return 0;
}
