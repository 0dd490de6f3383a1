/* Runs `pinfold work --exec`. The variable PINFOLD_PROGRAM names the pinfold program. */

#ifndef PINFOLD_TESTS_SUPERVISOR_H
#define PINFOLD_TESTS_SUPERVISOR_H

#include "../expect.h"

#include <signal.h>
#include <sys/wait.h>

typedef struct {
    pid_t pid;
    /* The output of the supervisor and its children, which is read after they have exited. */
    FILE *log;
} supervisor_t;

/* `options` are split at spaces. */
static inline supervisor_t supervise(const char *program, const char *options)
{
    supervisor_t supervisor = {0, tmpfile()};
    EXPECT(getenv("PINFOLD_PROGRAM") != NULL && supervisor.log != NULL);
    supervisor.pid = fork();
    if (supervisor.pid == 0) {
        /* The alarm outlives exec, and ends the supervisor if the test has failed. */
        alarm(120);
        dup2(fileno(supervisor.log), 1);
        dup2(1, 2);
        execl("/bin/sh", "sh", "-c", "exec \"$PINFOLD_PROGRAM\" work --exec \"$0\" $1", program,
              options, (char *)NULL);
        _exit(1);
    }
    return supervisor;
}

/* Checks that the supervisor exits with `expected`, and that its output contains `fragment` and no
 * report of a sanitizer. */
static inline void expect_exit(supervisor_t supervisor, int expected, const char *fragment)
{
    static char output[1 << 20];
    int status;
    EXPECT(waitpid(supervisor.pid, &status, 0) == supervisor.pid);
    rewind(supervisor.log);
    output[fread(output, 1, sizeof output - 1, supervisor.log)] = '\0';
    fclose(supervisor.log);
    bool is_expected = WIFEXITED(status) && WEXITSTATUS(status) == expected &&
                       strstr(output, fragment) != NULL && strstr(output, "Sanitizer") == NULL;
    if (!is_expected)
        fprintf(stderr, "status %#x, expected \"%s\" in:\n%s", status, fragment, output);
    EXPECT(is_expected);
}

static inline void stop_supervisor(supervisor_t supervisor)
{
    EXPECT(kill(supervisor.pid, SIGTERM) == 0);
    expect_exit(supervisor, 0, "ready");
}

#endif
