/* The part of the C drivers that is the same for both clients. See compare.py. */

#include <poll.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

/* The contexts of the watchers. The last one only marks the end of the earlier events. */
enum { MARKER = 3, TEXT_SIZE = 16384 };
static int watchers[] = {0, 1, 2, MARKER};
static atomic_int has_marker_fired;
static char calls[TEXT_SIZE];
static char result[TEXT_SIZE];

static void open_client(const char *address);
static int is_connected(void);
/* Both return ZooKeeper's error code. A read appends what it has found to `result`. */
static int write_node(const char *verb, const char *path, const char *data, int version);
static int read_node(const char *verb, const char *path, int *watcher);

__attribute__((format(printf, 2, 3))) static void append(char *text, const char *format, ...)
{
    size_t length = strlen(text);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text + length, TEXT_SIZE - length, format, arguments);
    va_end(arguments);
}

static int equals(const char *left, const char *right)
{
    return strcmp(left, right) == 0;
}

static void record_call(const int *watcher, int kind, const char *path)
{
    if (*watcher == MARKER)
        has_marker_fired = 1;
    else
        append(calls, " watcher%d:%d:%s", *watcher, kind, path);
}

static int take_calls(const char *path)
{
    int code = read_node("exists", path, &watchers[MARKER]);
    if (code == 0)
        code = write_node("set", path, "", -1);
    while (code == 0 && !atomic_exchange(&has_marker_fired, 0))
        poll(NULL, 0, 1);
    strcpy(result, calls);
    calls[0] = '\0';
    return code;
}

static int call(const char *verb, const char *path, int number)
{
    if (equals(verb, "await")) {
        while (is_connected() != number)
            poll(NULL, 0, 2);
        return 0;
    }
    if (equals(verb, "calls"))
        return take_calls(path);
    if (equals(verb, "get") || equals(verb, "exists") || equals(verb, "children"))
        return read_node(verb, path, number < 0 ? NULL : &watchers[number]);
    char data[16];
    snprintf(data, sizeof data, "%d", number);
    return write_node(verb, path, data, number);
}

int main(int argc, char **argv)
{
    if (argc != 2)
        return 2;
    open_client(argv[1]);
    call("await", "", 1);
    char verb[16], path[128];
    int number;
    while (scanf("%15s %127s %d", verb, path, &number) == 3) {
        result[0] = '\0';
        int code = call(verb, path, number);
        printf("%d%s\n", code, result);
        fflush(stdout);
    }
    return 0;
}
