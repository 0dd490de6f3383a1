/* The driver for libzookeeper_mt. See compare.py. */

#include "driver.h"

#include <zookeeper/zookeeper.h>

static zhandle_t *client;

static void on_event(zhandle_t *handle, int type, int state, const char *path, void *watcher)
{
    (void)handle, (void)state;
    /* As the porting guide says, Pinfold's watchers receive no session events. */
    if (type != ZOO_SESSION_EVENT)
        record_call(watcher, type, path);
}

static void open_client(const char *address)
{
    zoo_set_debug_level((ZooLogLevel)0);
    client = zookeeper_init(address, NULL, 30000, NULL, NULL, 0);
}

static int is_connected(void)
{
    return zoo_state(client) == ZOO_CONNECTED_STATE;
}

static int write_node(const char *verb, const char *path, const char *data, int version)
{
    int length = (int)strlen(data);
    if (equals(verb, "create"))
        return zoo_create(client, path, data, length, &ZOO_OPEN_ACL_UNSAFE, 0, NULL, 0);
    if (equals(verb, "set"))
        return zoo_set(client, path, data, length, version);
    return zoo_delete(client, path, version);
}

static int read_node(const char *verb, const char *path, int *watcher)
{
    watcher_fn callback = watcher == NULL ? NULL : on_event;
    struct Stat stat;
    int code;
    if (equals(verb, "get")) {
        char data[16];
        int length = sizeof data;
        code = zoo_wget(client, path, callback, watcher, data, &length, &stat);
        if (code == ZOK)
            append(result, " %.*s@%d", length, data, stat.version);
    } else if (equals(verb, "exists")) {
        code = zoo_wexists(client, path, callback, watcher, &stat);
        if (code == ZOK)
            append(result, " %d,%d", stat.version, stat.cversion);
    } else {
        struct String_vector names = {0};
        code = zoo_wget_children(client, path, callback, watcher, &names);
        for (int i = 0; i < names.count; i++)
            append(result, " %s", names.data[i]);
        deallocate_String_vector(&names);
    }
    return code;
}
