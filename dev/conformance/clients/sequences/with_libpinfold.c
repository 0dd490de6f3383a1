/* The driver for the C SDK. See compare.py. */

#include "driver.h"

#include <pinfold.h>
#include <stdlib.h>

static pinfold_client_t *client;

static void on_event(void *watcher, const pinfold_watch_event_t *event)
{
    record_call(watcher, event->kind, event->path);
}

static void open_client(const char *address)
{
    pinfold_client_options_t options;
    pinfold_client_options_init(&options, sizeof options);
    options.hosts = address;
    options.session_timeout_ms = 30000;
    if (pinfold_client_connect(&options, &client) != PINFOLD_OK) {
        fprintf(stderr, "%s\n", pinfold_last_message());
        exit(1);
    }
}

static int is_connected(void)
{
    return pinfold_client_state(client) == PINFOLD_SESSION_STATE_CONNECTED;
}

static int write_node(const char *verb, const char *path, const char *data, int version)
{
    size_t length = strlen(data);
    if (equals(verb, "create"))
        return pinfold_client_create(client, path, data, length, PINFOLD_CREATE_MODE_PERSISTENT,
                                     NULL, 0, PINFOLD_FOREVER, NULL);
    if (equals(verb, "set"))
        return pinfold_client_set(client, path, data, length, version, PINFOLD_FOREVER, NULL);
    return pinfold_client_delete(client, path, version, PINFOLD_FOREVER, NULL);
}

static int read_node(const char *verb, const char *path, int *watcher)
{
    const pinfold_watcher_t callback = {on_event, watcher, NULL};
    const pinfold_watcher_t *watch = watcher == NULL ? NULL : &callback;
    pinfold_reply_t *reply;
    pinfold_stat_t stat;
    int code;
    if (equals(verb, "get")) {
        code = pinfold_client_get(client, path, watch, PINFOLD_FOREVER, &reply);
        size_t length;
        const char *data = (const char *)pinfold_reply_data(reply, &length);
        if (pinfold_reply_stat(reply, &stat))
            append(result, " %.*s@%d", (int)length, data, stat.version);
    } else if (equals(verb, "exists")) {
        code = pinfold_client_exists(client, path, watch, PINFOLD_FOREVER, &reply);
        if (pinfold_reply_stat(reply, &stat))
            append(result, " %d,%d", stat.version, stat.cversion);
        else if (code == PINFOLD_OK)
            code = PINFOLD_ERR_NO_NODE; /* The porting guide warns of this difference. */
    } else {
        code = pinfold_client_get_children(client, path, watch, PINFOLD_FOREVER, &reply);
        for (size_t i = 0; i < pinfold_reply_child_count(reply); i++)
            append(result, " %s", pinfold_reply_child(reply, i));
    }
    pinfold_reply_free(reply);
    return code;
}
