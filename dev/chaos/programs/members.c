/* The C member of the outages scenario. See ../src/outages/partitions.rs for the protocol. */

#define _POSIX_C_SOURCE 200809L

#include <fcntl.h>
#include <inttypes.h>
#include <pinfold.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define ITEM_COUNT 64
#define STEP_MS 400
#define TEXT_SIZE 128

static const char *member;
static int ledger;

static int64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000000000 + now.tv_nsec;
}

static void record(const char *event, const char *item, int64_t token, int64_t time_ns)
{
    char line[TEXT_SIZE];
    int length = snprintf(line, sizeof line, "%s %s %s %" PRId64 " %" PRId64 "\n", event, item,
                          member, token, time_ns);
    if (length >= (int)sizeof line || write(ledger, line, (size_t)length) != length)
        abort();
}

static pinfold_status_t read_checkpoint(pinfold_client_t *client, const char *path, int64_t *value)
{
    pinfold_reply_t *reply;
    pinfold_status_t status = pinfold_client_get(client, path, NULL, PINFOLD_FOREVER, &reply);
    if (status == PINFOLD_OK) {
        char text[TEXT_SIZE];
        size_t length;
        const uint8_t *data = pinfold_reply_data(reply, &length);
        snprintf(text, sizeof text, "%.*s", (int)length, data == NULL ? "" : (const char *)data);
        *value = atoll(text);
    }
    pinfold_reply_free(reply);
    return status;
}

static pinfold_status_t store_checkpoint(const pinfold_term_t *term, const char *path,
                                         int64_t value)
{
    char text[TEXT_SIZE];
    int length = snprintf(text, sizeof text, "%" PRId64, value);
    pinfold_multi_t *ops = pinfold_multi_new();
    pinfold_multi_set(ops, path, text, length, PINFOLD_ANY_VERSION);
    pinfold_status_t status =
        pinfold_hold_write(term->client, term->recipe, ops, PINFOLD_FOREVER, NULL);
    pinfold_multi_free(ops);
    return status;
}

static pinfold_status_t work(void *user_data, const char *item, const pinfold_term_t *term)
{
    (void)user_data;
    char path[TEXT_SIZE];
    snprintf(path, sizeof path, "/checkpoints/%s", item);

    int64_t checkpoint = 0;
    pinfold_status_t status = read_checkpoint(term->client, path, &checkpoint);
    while (status == PINFOLD_OK) {
        int64_t began_ns = now_ns();
        if (!pinfold_client_holds(term->client, term->recipe))
            break;
        record("step", item, term->token, began_ns);
        poll(NULL, 0, STEP_MS);
        status = store_checkpoint(term, path, ++checkpoint);
    }
    record("end", item, term->token, now_ns());
    return status;
}

int main(int argc, char **argv)
{
    if (argc != 4)
        return 2;
    member = argv[2];
    ledger = open(argv[3], O_WRONLY | O_APPEND);

    char names[ITEM_COUNT][16];
    const char *items[ITEM_COUNT];
    for (int i = 0; i < ITEM_COUNT; i++) {
        snprintf(names[i], sizeof names[i], "p%d", i);
        items[i] = names[i];
    }

    pinfold_client_options_t options;
    pinfold_client_options_init(&options, sizeof options);
    options.hosts = argv[1];
    options.renew_session = 1;
    pinfold_member_options_t run = {.size = sizeof run, .even = 1, .stop_on_signals = 1};

    pinfold_client_t *client = NULL;
    pinfold_status_t status = pinfold_client_connect(&options, &client);
    if (status == PINFOLD_OK)
        status =
            pinfold_partitioner_run(client, "/shards", member, items, ITEM_COUNT, work, NULL, &run);
    if (status != PINFOLD_OK)
        fprintf(stderr, "%s: %s\n", pinfold_status_name(status), pinfold_last_message());
    pinfold_client_free(client);
    return status == PINFOLD_OK ? 0 : 1;
}
