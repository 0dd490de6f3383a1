package pinfold

import pinfold.internal.Session
import pinfold.internal.ffi.Failure
import pinfold.internal.workerProgress
import kotlin.coroutines.AbstractCoroutineContextElement
import kotlin.coroutines.CoroutineContext
import kotlin.coroutines.coroutineContext

/**
 * A function that processes a task and returns its result. Returning `null` commits an empty
 * result. The attempt fails if the handler throws anything or cancels its own coroutine.
 *
 * If the worker loses the task, the handler is cancelled. A worker cannot commit the result of a
 * task that it has lost. The handler occupies a slot of the worker until its coroutine completes.
 */
public typealias TaskHandler = suspend (Assignment) -> ByteArray?

/**
 * Thrown by a [TaskHandler] when retrying cannot help. The task becomes a dead letter immediately.
 */
public class FatalException(
    message: String,
    cause: Throwable? = null,
) : Exception(message, cause)

/**
 * Thrown by a [TaskHandler] to return its task to the queue for other workers. The attempt is not
 * counted.
 */
public class GiveBackException(
    message: String = "the handler returned the job to the queue",
) : Exception(message)

/** A task that has been assigned to a [Worker]. */
public class Assignment internal constructor(
    private val session: Session,
    private val worker: Long,
    event: RecipeEvent,
) {
    /** The ID of the task. */
    public val task: String = event.task

    /** The payload of the task. */
    public val payload: ByteArray = event.payload

    /** The attempt number, starting at 1. */
    public val attempt: Int = event.attempt

    /** The fencing token, which increases with each assignment. Other tasks can share it. */
    public val token: Long = event.token

    /** The name of the task's handler, or empty if the task is unnamed. */
    public val name: String = event.item

    /** Whether this worker still owns the task, judging by the local clock. */
    public val isHeld: Boolean get() = session.native.holdsTask(worker, task, token)

    /**
     * Reports progress on the task. The report also counts as a heartbeat. Frequent reports are
     * coalesced, and only the newest one is written.
     *
     * @param data Application-defined progress data, up to 16 KiB.
     * @throws ClaimLostException if this worker has lost the task.
     */
    public suspend fun progress(data: ByteArray): Unit =
        session.workerProgress(worker, task, data, token)

    override fun toString(): String = "Assignment($task, attempt $attempt)"
}

/**
 * A context element that marks the coroutines of a worker's task handlers. The marker lets us
 * detect the deadlock in which a handler waits for its own task to finish.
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
         * Throws [WouldDeadlockException] if a task handler is about to wait for itself.
         * [isAwaited] receives the calling handler's marker, and returns `true` if the wait
         * includes that handler. Does nothing if the caller is not a handler.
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
