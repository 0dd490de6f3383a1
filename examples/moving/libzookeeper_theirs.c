/* The libzookeeper_mt side of docs/zookeeper/clients.md.
 *
 * This program must print the same output as libzookeeper_ours.c.
 */

#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <zookeeper/zookeeper.h>

static sem_t notified;

static void session_changed(zhandle_t *zh, int type, int state, const char *path, void *context)
{
    (void)zh, (void)path, (void)context;
    if (type == ZOO_SESSION_EVENT && state == ZOO_CONNECTED_STATE)
        sem_post(&notified);
}

static void changed(zhandle_t *zh, int type, int state, const char *path, void *context)
{
    (void)zh, (void)state, (void)context;
    if (type == ZOO_CHANGED_EVENT)
        printf("changed %s\n", path);
    sem_post(&notified);
}

static void written(int rc, const struct Stat *stat, const void *data)
{
    printf("%s: %s, version %d\n", (const char *)data, zerror(rc), stat->version);
    sem_post(&notified);
}

/** Connect */
static zhandle_t *connect_to(const char *hosts)
{
    zhandle_t *zh = zookeeper_init(hosts, session_changed, 10000, NULL, NULL, 0);
    sem_wait(&notified); /* Wait for ZOO_CONNECTED_STATE. */

    return zh;
}

/** Create a znode */
static void create(zhandle_t *zh)
{
    int rc = zoo_create(zh, "/app", "on", 2, &ZOO_OPEN_ACL_UNSAFE, 0, NULL, 0);

    printf("create: %s\n", zerror(rc));
}

/** Create an ephemeral sequential znode */
static void create_ephemeral(zhandle_t *zh)
{
    char path[64];
    int flags = ZOO_EPHEMERAL | ZOO_SEQUENCE;
    zoo_create(zh, "/app/w-", "", 0, &ZOO_OPEN_ACL_UNSAFE, flags, path, sizeof path);

    printf("create_ephemeral: %s\n", path);
}

/** Check whether a znode exists */
static void exists(zhandle_t *zh)
{
    struct Stat stat;
    int is_present = zoo_exists(zh, "/none", 0, &stat) == ZOK;

    printf("exists: %d\n", is_present);
}

/** Read a znode's data and Stat */
static void get(zhandle_t *zh)
{
    char data[1024];
    int length = sizeof data;
    struct Stat stat;
    zoo_get(zh, "/app", 0, data, &length, &stat);

    printf("get: %.*s, version %d\n", length, data, stat.version);
}

/** Write only if the version matches */
static void set_if_unchanged(zhandle_t *zh)
{
    int rc = zoo_set(zh, "/app", "off", 3, 7);
    int is_conflict = rc == ZBADVERSION;

    printf("set_if_unchanged: %d\n", is_conflict);
}

/** List a znode's children */
static void get_children(zhandle_t *zh)
{
    struct String_vector names;
    zoo_get_children(zh, "/app", 0, &names);
    for (int i = 0; i < names.count; i++)
        printf("get_children: %s\n", names.data[i]);
    deallocate_String_vector(&names);
}

/** Run several operations atomically */
static void multi(zhandle_t *zh)
{
    zoo_op_t ops[2];
    zoo_op_result_t results[2];
    zoo_create_op_init(&ops[0], "/app/a", "", 0, &ZOO_OPEN_ACL_UNSAFE, 0, NULL, 0);
    zoo_delete_op_init(&ops[1], "/app/a", 0);
    int rc = zoo_multi(zh, 2, ops, results);

    printf("multi: %s\n", zerror(rc));
}

/** Set a one-shot watch */
static void watch(zhandle_t *zh)
{
    char data[1024];
    int length = sizeof data;
    zoo_wget(zh, "/app", changed, NULL, data, &length, NULL);

    zoo_set(zh, "/app", "on", 2, -1);
    sem_wait(&notified);
}

/** Write asynchronously */
static void set_async(zhandle_t *zh)
{
    zoo_aset(zh, "/app", "off", 3, -1, written, "set_async");

    sem_wait(&notified);
}

/** Protect a znode with a password */
static void create_with_acl(zhandle_t *zh)
{
    zoo_add_auth(zh, "digest", "ann:secret", 10, NULL, NULL);
    int rc = zoo_create(zh, "/private", "", 0, &ZOO_CREATOR_ALL_ACL, 0, NULL, 0);

    printf("create_with_acl: %s\n", zerror(rc));
}

/** Delete a znode */
static void delete_znode(zhandle_t *zh)
{
    int rc = zoo_delete(zh, "/private", -1);

    printf("delete_znode: %s\n", zerror(rc));
}

/** Close the session */
static void end(zhandle_t *zh)
{
    zookeeper_close(zh);
}

int main(int argc, char **argv)
{
    if (argc < 2)
        return 2;
    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
    sem_init(&notified, 0, 0);
    zhandle_t *zh = connect_to(argv[1]);
    create(zh);
    create_ephemeral(zh);
    exists(zh);
    get(zh);
    set_if_unchanged(zh);
    get_children(zh);
    multi(zh);
    watch(zh);
    set_async(zh);
    create_with_acl(zh);
    delete_znode(zh);
    end(zh);
    return 0;
}
