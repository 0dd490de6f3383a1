package pinfold

import pinfold.internal.Session
import pinfold.internal.ffi.Failure
import pinfold.internal.workerProgress
import kotlin.coroutines.AbstractCoroutineContextElement
import kotlin.coroutines.CoroutineContext
import kotlin.coroutines.coroutineContext

/**
 * A function that processes a job and returns its result. Returning `null` commits an empty result.
 * The attempt fails if the handler throws anything or cancels its own coroutine.
 *
 * If the worker loses the job, the handler is cancelled. A worker cannot commit the result of a job
 * that it has lost. The handler occupies a slot of the worker until its coroutine completes.
 */
public typealias TaskHandler = suspend (Assignment) -> ByteArray?

/**
 * Thrown by a [TaskHandler] when retrying cannot help. The job becomes a dead letter immediately.
 */
public class FatalException(
    message: String,
    cause: Throwable? = null,
) : Exception(message, cause)

/**
 * Thrown by a [TaskHandler] to return its job to the queue for other workers. The attempt is not
 * counted.
 */
public class GiveBackException(
    message: String = "the handler returned the job to the queue",
) : Exception(message)

/** A job that has been assigned to a [Worker]. */
public class Assignment internal constructor(
    private val session: Session,
    private val worker: Long,
    event: RecipeEvent,
) {
    /** The ID of the job. */
    public val task: String = event.task

    /** The payload of the job. */
    public val payload: ByteArray = event.payload

    /** The attempt number, starting at 1. */
    public val attempt: Int = event.attempt

    /** The fencing token, which increases with each assignment. Other jobs can share it. */
    public val token: Long = event.token

    /** The name of the job's handler, or empty if the job is unnamed. */
    public val name: String = event.item

    /** Whether this worker still owns the job, judging by the local clock. */
    public val isHeld: Boolean get() = session.native.holdsTask(worker, task, token)

    /**
     * Reports progress on the job. The report also counts as a heartbeat. Frequent reports are
     * coalesced, and only the newest one is written.
     *
     * @param data Application-defined progress data, up to 16 KiB.
     * @throws ClaimLostException if this worker has lost the job.
     */
    public suspend fun progress(data: ByteArray): Unit =
        session.workerProgress(worker, task, data, token)

    override fun toString(): String = "Assignment($task, attempt $attempt)"
}

/**
 * A context element that marks the coroutines of a worker's job handlers. The marker lets us detect
 * the deadlock in which a handler waits for its own job to finish.
 */
internal class HandlerMarker(
    private val session: Session,
    private val root: String,
) : AbstractCoroutineContextElement(HandlerMarker) {
    /** The ID of the worker. It is set from the first assignment, because it may be generated. */
    @Volatile
    var worker: String = ""

    fun belongsTo(
        session: Session,
        root: String,
    ): Boolean = this.session === session && this.root.trimEnd('/') == root.trimEnd('/')

    companion object Key : CoroutineContext.Key<HandlerMarker> {
        /**
         * Throws [WouldDeadlockException] if a job handler is about to wait for itself. [isAwaited]
         * receives the calling handler's marker, and returns `true` if the wait includes that
         * handler. Does nothing if the caller is not a handler.
         */
        suspend fun checkNoDeadlock(isAwaited: (HandlerMarker) -> Boolean) {
            if (coroutineContext[HandlerMarker]?.let(isAwaited) != true) return
            val reason = "cannot drain from a task handler: the handler would wait for itself"
            val outcome = Outcome.NOT_APPLIED.value
            throw exceptionOf(Failure(ErrorCodes.WOULD_DEADLOCK, reason, null, outcome, null))
        }
    }
}

/** Returns the exception's message as a failure reason, or its class name if it has no message. */
internal fun Throwable.reason(): String {
    val reason = message.orEmpty().ifEmpty { this::class.java.name }
    return reason.toWellFormed()
}

/** Returns the stack trace, including the traces of all causes. */
internal fun Throwable.trace(): String = stackTraceToString().toWellFormed()

/** Replaces unpaired surrogates so that the string can be encoded as UTF-8. */
private fun String.toWellFormed(): String = encodeToByteArray().decodeToString()
