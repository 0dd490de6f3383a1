package pinfold

import pinfold.internal.scheduleAdd
import pinfold.internal.scheduleAddSkipOverlap
import pinfold.internal.scheduleList
import pinfold.internal.schedulePause
import pinfold.internal.scheduleRemove
import pinfold.internal.scheduleResume
import pinfold.internal.scheduleRun
import kotlin.time.Duration

/**
 * The schedules that submit recurring jobs to the task queue at [root]. The leading [Master]
 * submits exactly one job each time a schedule is due.
 */
public class Schedules(
    client: Client,
    private val root: String,
) {
    private val session = client.session

    /**
     * Adds a schedule that is timed by either [cron] or [every].
     *
     * Adding an identical schedule again has no effect, so an application can call this function on
     * every startup. If a schedule with the same name has a different definition, this function
     * replaces that schedule.
     *
     * @param cron A cron expression with five fields (minute, hour, day of month, month and day of
     *   week), or one of `@hourly`, `@daily`, `@weekly`, `@monthly` and `@yearly`.
     * @param zone The time zone for [cron], such as `Europe/Berlin`. If empty, UTC is used.
     * @param every The interval between jobs. Must be at least 100 ms, or zero when using [cron].
     * @param missed The policy for runs that were missed because no master was available.
     */
    public suspend fun add(
        name: String,
        payload: ByteArray,
        cron: String = "",
        zone: String = "",
        every: Duration = Duration.ZERO,
        missed: MissedTimes = MissedTimes.ONCE,
        options: SubmitOptions.() -> Unit = {},
    ) {
        val submitOptions = SubmitOptions().apply(options)
        session.scheduleAdd(root, name, payload, cron, zone, every, missed, submitOptions)
    }

    /**
     * Adds a schedule like the other form of [add].
     *
     * @param skipOverlap Whether to skip a run while the job of the previous run is waiting,
     *   running or waiting for a retry.
     */
    public suspend fun add(
        name: String,
        payload: ByteArray,
        cron: String = "",
        zone: String = "",
        every: Duration = Duration.ZERO,
        missed: MissedTimes = MissedTimes.ONCE,
        skipOverlap: Boolean,
        options: SubmitOptions.() -> Unit = {},
    ) {
        if (!skipOverlap) return add(name, payload, cron, zone, every, missed, options)
        val given = SubmitOptions().apply(options)
        session.scheduleAddSkipOverlap(root, name, payload, cron, zone, every, missed, given)
    }

    /** Returns all schedules, sorted by name. */
    public suspend fun list(): List<Schedule> = session.scheduleList(root)

    /**
     * Removes a schedule and returns `true` if it existed. Jobs that were already submitted are not
     * affected.
     */
    public suspend fun remove(name: String): Boolean = session.scheduleRemove(root, name)

    /** Pauses a schedule. The master submits no jobs for the schedule until it is resumed. */
    public suspend fun pause(name: String): Unit = session.schedulePause(root, name)

    /** Resumes a paused schedule. Runs that were due during the pause are skipped. */
    public suspend fun resume(name: String): Unit = session.scheduleResume(root, name)

    /**
     * Submits the schedule's job immediately, in addition to the regular runs, and returns the
     * job's ID.
     */
    public suspend fun run(name: String): String = session.scheduleRun(root, name)
}
