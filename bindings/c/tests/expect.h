/* Assertion macros and setup functions for the C tests.
 *
 * Each test program starts an embedded server. If the program is given a HOSTS argument, it
 * connects to that server instead. */

#ifndef PINFOLD_TESTS_EXPECT_H
#define PINFOLD_TESTS_EXPECT_H

#include "tally.h"

#include <pinfold.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define EXPECT(condition)                                                                         \
    do {                                                                                          \
        if (!(condition)) {                                                                       \
            fprintf(stderr, "%s:%d: assertion failed: %s (last error: %s)\n", __FILE__, __LINE__, \
                    #condition, pinfold_last_message());                                          \
            exit(1);                                                                              \
        }                                                                                         \
    } while (0)

#define EXPECT_STATUS(expected, call)                                                             \
    do {                                                                                          \
        pinfold_status_t status_ = (call);                                                        \
        if (status_ != (expected)) {                                                              \
            fprintf(stderr, "%s:%d: %s returned %d %s (%s), expected %s\n", __FILE__, __LINE__,   \
                    #call, status_, pinfold_status_name(status_), pinfold_last_message(),         \
                    #expected);                                                                   \
            exit(1);                                                                              \
        }                                                                                         \
    } while (0)

#define EXPECT_OK(call) EXPECT_STATUS(PINFOLD_OK, call)

/* A timeout, in milliseconds, that a passing test never reaches. */
#define SOON 30000

static pinfold_server_t *test_server;

__attribute__((unused)) static const char *start_server(int argc, char **argv)
{
    alarm(120); /* fail the test if it hangs */
    if (argc > 1)
        return argv[1];
    EXPECT_OK(pinfold_server_start(NULL, &test_server));
    return pinfold_server_address(test_server);
}

__attribute__((unused)) static pinfold_client_options_t options_for(const char *hosts)
{
    pinfold_client_options_t options;
    EXPECT_OK(pinfold_client_options_init(&options, sizeof options));
    options.hosts = hosts;
    return options;
}

__attribute__((unused)) static pinfold_client_t *connect_to(const char *hosts)
{
    pinfold_client_options_t options = options_for(hosts);
    pinfold_client_t *client = NULL;
    EXPECT_OK(pinfold_client_connect(&options, &client));
    EXPECT(client != NULL);
    return client;
}

/* Creates a persistent znode. Any znode that an earlier run left at `path` is deleted first. */
__attribute__((unused)) static void create_node(pinfold_client_t *client, const char *path,
                                                const char *data)
{
    pinfold_client_delete(client, path, PINFOLD_ANY_VERSION, SOON, NULL);
    EXPECT_OK(pinfold_client_create(client, path, data, strlen(data),
                                    PINFOLD_CREATE_MODE_PERSISTENT, NULL, 0, SOON, NULL));
}

/* Returns the recipe handle in `reply`, and frees the reply. */
__attribute__((unused)) static uint64_t recipe_of(pinfold_reply_t *reply)
{
    uint64_t recipe = pinfold_reply_recipe(reply);
    EXPECT(recipe != 0);
    EXPECT_OK(pinfold_reply_free(reply));
    return recipe;
}

/* Returns the numeric or boolean result in `reply`, and frees the reply. */
__attribute__((unused)) static int64_t number_of(pinfold_reply_t *reply)
{
    int64_t number = pinfold_reply_number(reply);
    EXPECT_OK(pinfold_reply_free(reply));
    return number;
}

/* The number of times that `count_release` has been called as a destroy function. */
static atomic_int released;

__attribute__((unused)) static void count_release(void *user_data)
{
    (void)user_data;
    atomic_fetch_add(&released, 1);
}

/* Waits until `count_release` has run `count` times. A destroy function runs only after the last
 * callback has returned. A test therefore cannot rely on a semaphore that the callback posts. */
__attribute__((unused)) static void wait_for_releases(int count)
{
    for (int ms = 0; ms < SOON && atomic_load(&released) < count; ms++)
        usleep(1000);
    EXPECT(atomic_load(&released) == count);
}

__attribute__((unused)) static void stop_server(void)
{
    EXPECT_OK(pinfold_server_free(test_server));
}

#endif
