package pinfold

import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.map
import pinfold.internal.LossListener
import pinfold.internal.Session
import pinfold.internal.claimComplete
import pinfold.internal.claimFail
import pinfold.internal.claimProgress
import pinfold.internal.taskEvents
import pinfold.internal.taskQueueCancel
import pinfold.internal.taskQueueClaim
import pinfold.internal.taskQueueCounts
import pinfold.internal.taskQueueDeadLetters
import pinfold.internal.taskQueueDrain
import pinfold.internal.taskQueueDrainWorker
import pinfold.internal.taskQueueForget
import pinfold.internal.taskQueueForgetDead
import pinfold.internal.taskQueueForgetResults
import pinfold.internal.taskQueueIsPaused
import pinfold.internal.taskQueueMetrics
import pinfold.internal.taskQueuePause
import pinfold.internal.taskQueuePauseWorker
import pinfold.internal.taskQueueProgress
import pinfold.internal.taskQueueReplay
import pinfold.internal.taskQueueReplayDead
import pinfold.internal.taskQueueResult
import pinfold.internal.taskQueueResults
import pinfold.internal.taskQueueResume
import pinfold.internal.taskQueueResumeWorker
import pinfold.internal.taskQueueStatus
import pinfold.internal.taskQueueSubmit
import pinfold.internal.taskQueueSubmitMany
import pinfold.internal.taskQueueSubmitManyKeyed
import kotlin.time.Duration

/** The final outcome of a job. */
public sealed interface TaskEnd {
    /** The ID of the job. */
    public val task: String

    /** The job succeeded and its result was committed. */
    public class Completed(
        override val task: String,
        public val result: ByteArray,
    ) : TaskEnd

    /** The job failed permanently or was cancelled, and became a dead letter. */
    public data class Dead(
        override val task: String,
        public val reason: String,
    ) : TaskEnd
}

/**
 * A distributed task queue in which the outcome of each job is committed exactly once.
 *
 * Either a [Master] assigns the jobs to workers, or clients take jobs directly with [claim].
 *
 * Use [tryClaim] to limit the wait for a job, and `withTimeout` to limit any other call. A write
 * may still take effect after the timeout.
 *
 * @param root The root znode of the task queue. It is created if it does not exist.
 */
public class TaskQueue(
    client: Client,
    private val root: String,
) {
    private val session = client.session

    /**
     * Submits a job and returns its ID. A lost response never causes a duplicate.
     *
     *     queue.submit(payload) { priority = 5; delay = 10.seconds }
     */
    public suspend fun submit(
        payload: ByteArray,
        options: SubmitOptions.() -> Unit = {},
    ): String = session.taskQueueSubmit(root, payload, SubmitOptions().apply(options))

    /**
     * Submits several jobs with the same options, using pipelined requests. Returns their IDs in
     * the order of [payloads].
     */
    public suspend fun submitAll(
        payloads: List<ByteArray>,
        options: SubmitOptions.() -> Unit = {},
    ): List<String> = session.taskQueueSubmitMany(root, payloads, SubmitOptions().apply(options))

    /**
     * Submits several jobs, each with its own idempotency key from [keys], and returns their IDs in
     * the order of [payloads]. The call can be repeated without creating duplicates.
     */
    public suspend fun submitAll(
        payloads: List<ByteArray>,
        keys: List<String>,
        options: SubmitOptions.() -> Unit = {},
    ): List<String> =
        session.taskQueueSubmitManyKeyed(root, payloads, keys, SubmitOptions().apply(options))

    /**
     * Suspends until the result of [task] is committed, and returns the result.
     *
     * @throws TaskFailedException if the job became a dead letter. The message contains the reason,
     *   and [taskCause][PinfoldException.taskCause] the cause.
     * @throws NoNodeException if the job does not exist or is deleted.
     */
    public suspend fun result(task: String): TaskResult = session.taskQueueResult(root, task)

    /**
     * Returns a cold flow of job outcomes. The flow first emits the existing results and dead
     * letters. It then emits an outcome each time another job finishes. The flow reads a limited
     * number of results ahead, and misses a result that is deleted before then.
     */
    public fun results(): Flow<TaskEnd> =
        session.taskEvents { taskQueueResults(it, root) }.map { event ->
            when (event.kind) {
                RecipeEventKind.TASK_COMPLETED -> TaskEnd.Completed(event.task, event.payload)
                else -> TaskEnd.Dead(event.task, event.reason)
            }
        }

    /**
     * Returns a cold flow of the worker's progress reports for [task]. The flow completes when the
     * job finishes. A report may be skipped if a newer report quickly replaces it. The flow throws
     * [NoNodeException] if the job does not exist or is deleted.
     */
    public fun progress(task: String): Flow<ByteArray> =
        session.taskEvents { taskQueueProgress(it, root, task) }.map { it.payload }

    /**
     * Returns the number of jobs in each state, the number of workers and the ID of the leading
     * master.
     */
    public suspend fun counts(): QueueCounts = session.taskQueueCounts(root)

    /**
     * Returns the state of [task] and the outcome of its last attempt. Returns `null` if the job
     * does not exist or its result has been deleted.
     */
    public suspend fun status(task: String): TaskStatus? = session.taskQueueStatus(root, task)

    /**
     * Cancels a waiting or assigned job, which becomes a dead letter. If the job is assigned, its
     * worker is notified. Returns `false` if the job had already finished or does not exist.
     */
    public suspend fun cancel(
        task: String,
        reason: String = "",
    ): Boolean = session.taskQueueCancel(root, task, reason)

    /**
     * Suspends until a job is available and claims it, without involving a master.
     *
     * @param worker The worker ID to record as the owner of the job. If empty, a unique ID is
     *   generated.
     * @param abilities The abilities of this worker, which are matched against each job's
     *   [needs][SubmitOptions.needs].
     */
    public suspend fun claim(
        worker: String = "",
        abilities: List<String> = emptyList(),
    ): Claim {
        val loss = LossListener("claim_release")
        return Claim(session, session.taskQueueClaim(loss, root, worker, abilities), loss)
    }

    /** Like [claim], but returns `null` if [wait], which must be positive, elapses first. */
    public suspend fun tryClaim(
        wait: Duration,
        worker: String = "",
        abilities: List<String> = emptyList(),
    ): Claim? = acquireWithin(wait) { claim(worker, abilities) }

    /** Pauses the queue. No jobs are assigned or claimed until the queue is resumed. */
    public suspend fun pause(): Unit = session.taskQueuePause(root)

    /** Resumes a paused queue. */
    public suspend fun resume(): Unit = session.taskQueueResume(root)

    /** Returns `true` if the queue is paused. */
    public suspend fun isPaused(): Boolean = session.taskQueueIsPaused(root)

    /**
     * Stops assigning new jobs to [worker] until it is resumed. The worker continues its current
     * jobs.
     */
    public suspend fun pauseWorker(worker: String): Unit =
        session.taskQueuePauseWorker(root, worker)

    /** Resumes assigning jobs to a paused worker. */
    public suspend fun resumeWorker(worker: String): Unit =
        session.taskQueueResumeWorker(root, worker)

    /**
     * Pauses [worker] and suspends until the worker has no assigned jobs. The wait also ends if the
     * worker is not registered.
     *
     * @throws WouldDeadlockException if called from one of that worker's job handlers.
     */
    public suspend fun drainWorker(worker: String) {
        HandlerMarker.checkNoDeadlock { it.belongsTo(session, root) && it.worker == worker }
        session.taskQueueDrainWorker(root, worker)
    }

    /**
     * Suspends until the queue has no waiting or assigned jobs, and returns the job counts.
     *
     * @throws WouldDeadlockException if the caller is a job handler that uses the same queue and
     *   the same client.
     */
    public suspend fun drain(): QueueCounts {
        HandlerMarker.checkNoDeadlock { it.belongsTo(session, root) }
        return session.taskQueueDrain(root)
    }

    /** Returns the queue's depth, the age of its oldest waiting job and its latency statistics. */
    public suspend fun metrics(): QueueMetrics = session.taskQueueMetrics(root)

    /**
     * Returns up to [limit] dead letters, oldest job first.
     *
     * @param after The ID of the last job on the previous page. The list starts after that job. If
     *   empty, the list starts at the oldest job.
     */
    public suspend fun deadLetters(
        after: String = "",
        limit: Int = 100,
    ): List<DeadLetter> = session.taskQueueDeadLetters(root, after, limit)

    /**
     * Resubmits a dead letter as a new job and returns the new job's ID. The dead letter is deleted
     * in the same `multi`.
     */
    public suspend fun replay(task: String): String = session.taskQueueReplay(root, task)

    /**
     * Resubmits the dead letters that have one of the given [causes], and returns the new job IDs.
     *
     * @param causes Any of `failed`, `vanished`, `deadline`, `cancelled` and `unreadable`. If
     *   empty, all dead letters are replayed, including cancelled jobs.
     */
    public suspend fun replayDead(causes: List<String> = emptyList()): List<String> =
        session.taskQueueReplayDead(root, causes)

    /** Deletes the result or dead letter of [task]. Returns `true` if one existed. */
    public suspend fun forget(task: String): Boolean = session.taskQueueForget(root, task)

    /** Deletes all results that have reached [age], and returns the number deleted. */
    public suspend fun forgetResults(age: Duration): Long =
        session.taskQueueForgetResults(root, age)

    /** Deletes all dead letters that have reached [age], and returns the number deleted. */
    public suspend fun forgetDead(age: Duration): Long = session.taskQueueForgetDead(root, age)
}

/**
 * A job that this client has claimed with [TaskQueue.claim]. Calling [release] returns the job to
 * the queue without counting the attempt.
 */
public class Claim internal constructor(
    session: Session,
    fields: ClaimFields,
    loss: LossListener,
) : Held(session, fields.recipe, loss) {
    /** The ID of the job. */
    public val task: String = fields.task

    /** The payload of the job. */
    public val payload: ByteArray = fields.payload

    /** The attempt number, starting at 1. */
    public val attempt: Int = fields.attempt

    /** The fencing token, which increases each time the job is assigned or claimed. */
    public val token: Long = fields.token

    /** The name of the job's handler, or empty if the job is unnamed. */
    public val name: String = fields.name

    /** Reports progress on the job. [data] is application-defined and can be up to 16 KiB. */
    public suspend fun progress(data: ByteArray): Unit = session.claimProgress(handle, data)

    /**
     * Commits the result of the job. A job's result is committed at most once.
     *
     * @throws ClaimLostException if this client has lost the job.
     */
    public suspend fun complete(result: ByteArray): Unit =
        endWith { session.claimComplete(handle, result) }

    /**
     * Reports that this attempt failed. The job is retried until it runs out of attempts, and then
     * becomes a dead letter.
     *
     * @param retryable Whether another attempt could succeed. If `false`, the job becomes a dead
     *   letter immediately.
     * @param cause An exception whose stack trace is recorded in the dead letter.
     */
    public suspend fun fail(
        reason: String,
        retryable: Boolean = true,
        cause: Throwable? = null,
    ): Unit = endWith { session.claimFail(handle, reason, retryable, cause?.trace().orEmpty()) }

    override fun toString(): String = "Claim($task, attempt $attempt)"
}
