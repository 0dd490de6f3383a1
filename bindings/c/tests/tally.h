/* A counting semaphore for the C tests. macOS does not implement `sem_init`. */

#ifndef PINFOLD_TESTS_TALLY_H
#define PINFOLD_TESTS_TALLY_H

#include <pthread.h>
#include <stdbool.h>
#include <time.h>

typedef struct {
    pthread_mutex_t mutex;
    pthread_cond_t posted;
    int count;
} tally_t;

static inline void tally_init(tally_t *tally)
{
    pthread_mutex_init(&tally->mutex, NULL);
    pthread_cond_init(&tally->posted, NULL);
    tally->count = 0;
}

static inline void tally_post(tally_t *tally)
{
    pthread_mutex_lock(&tally->mutex);
    tally->count++;
    pthread_cond_signal(&tally->posted);
    pthread_mutex_unlock(&tally->mutex);
}

/* Takes one post. Returns false if there is none within `seconds`. */
static inline bool tally_take(tally_t *tally, int seconds)
{
    struct timespec end;
    clock_gettime(CLOCK_REALTIME, &end);
    end.tv_sec += seconds;
    pthread_mutex_lock(&tally->mutex);
    for (int error = 0; tally->count == 0 && seconds > 0 && error == 0;)
        error = pthread_cond_timedwait(&tally->posted, &tally->mutex, &end);
    bool is_taken = tally->count > 0;
    tally->count -= is_taken;
    pthread_mutex_unlock(&tally->mutex);
    return is_taken;
}

/* Waits for one post and takes it. */
static inline void tally_wait(tally_t *tally)
{
    while (!tally_take(tally, 60))
        continue;
}

#endif
