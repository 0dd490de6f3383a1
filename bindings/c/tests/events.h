/* Records recipe events, so that tests can check them one at a time. */

#ifndef PINFOLD_TESTS_EVENTS_H
#define PINFOLD_TESTS_EVENTS_H

#include "expect.h"

/* An owned copy of an event. The library's event is only valid during the callback. */
typedef struct {
    int32_t kind;
    int64_t token;
    uint32_t attempt;
    char task[32], worker[32], item[32], payload[32], reason[512];
} event_t;

/* The events of one recipe, in order. PINFOLD_RECIPE_EVENT_ENDED is not recorded. Instances must be
 * static, because events can still arrive after the recipe's stop function has returned. */
typedef struct {
    tally_t ready;
    event_t events[16];
    size_t written, read;
} events_t;

__attribute__((unused)) static void record_event(void *user_data,
                                                 const pinfold_recipe_event_t *event)
{
    events_t *events = user_data;
    if (event->kind == PINFOLD_RECIPE_EVENT_ENDED)
        return;
    EXPECT(events->written < sizeof events->events / sizeof events->events[0]);
    event_t *copy = &events->events[events->written++];
    copy->kind = event->kind;
    copy->token = event->token;
    copy->attempt = event->attempt;
    snprintf(copy->task, sizeof copy->task, "%s", event->task);
    snprintf(copy->worker, sizeof copy->worker, "%s", event->worker);
    snprintf(copy->item, sizeof copy->item, "%s", event->item);
    snprintf(copy->reason, sizeof copy->reason, "%s", event->reason);
    snprintf(copy->payload, sizeof copy->payload, "%.*s", (int)event->payload_length,
             event->payload_length == 0 ? "" : (const char *)event->payload);
    tally_post(&events->ready);
}

__attribute__((unused)) static pinfold_listener_t listen_for(events_t *events)
{
    memset(events, 0, sizeof *events);
    tally_init(&events->ready);
    return (pinfold_listener_t){record_event, events, count_release};
}

/* Waits for the next event and asserts that it has the given kind. */
__attribute__((unused)) static const event_t *expect_event(events_t *events, int32_t kind)
{
    tally_wait(&events->ready);
    const event_t *event = &events->events[events->read++];
    if (event->kind != kind)
        fprintf(stderr, "event %d (%s)\n", event->kind, event->reason);
    EXPECT(event->kind == kind);
    return event;
}

#endif
