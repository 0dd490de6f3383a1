package pinfold

import kotlinx.coroutines.CancellationException
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.TimeoutCancellationException
import kotlinx.coroutines.currentCoroutineContext
import kotlinx.coroutines.isActive
import kotlinx.coroutines.withContext
import kotlinx.coroutines.withTimeoutOrNull
import pinfold.internal.LossListener
import pinfold.internal.Session
import pinfold.internal.claimLostException
import pinfold.internal.holdWrite
import pinfold.internal.stop
import pinfold.internal.value
import kotlin.time.Duration

/**
 * A resource that this client holds until it is released or lost.
 *
 * If the resource is lost, the client notifies the application before the server can grant the
 * resource to another client.
 */
public open class Held internal constructor(
    internal val session: Session,
    internal val handle: Long,
    internal val loss: LossListener,
) {
    /** Whether this client still holds the resource. The check uses the local clock. */
    public val isHeld: Boolean get() = !loss.hasEnded && session.native.holds(handle)

    /**
     * Suspends until the resource is lost, and returns the reason. Returns `null` if the resource
     * was released instead.
     */
    public suspend fun awaitLoss(): String? = loss.await()

    /**
     * Runs [block] and returns its result. If the resource is lost in the meantime, the block and
     * all of its child coroutines are cancelled. An error is logged if the block is still running
     * 5 seconds later.
     *
     * Check `isActive && isHeld` before each step. After a pause of the process, the block can
     * resume before it is cancelled, whereas [isHeld] reads the clock.
     *
     * @throws ClaimLostException if the resource is lost before the block completes. If it has
     *   already been lost or released, the block does not run.
     */
    public suspend fun <R> whileHeld(block: suspend CoroutineScope.() -> R): R =
        // The local clock or a failed call can reveal the loss before its event arrives.
        try {
            val result = loss.guard(this, block)
            if (isLost) throw claimLostException(loss.await() ?: "the hold has been lost")
            result
        } catch (failure: PinfoldException) {
            if (!isEndedBy(failure)) throw failure
            val reason = "the hold has been lost: ${failure.message}"
            loss.markLost(reason)
            if (failure is ClaimLostException) throw failure
            throw claimLostException(reason, failure.outcome).initCause(failure)
        } catch (timeout: TimeoutCancellationException) {
            // A timeout that has cancelled the caller is not the block's failure.
            if (!currentCoroutineContext().isActive || !isEndedByTimeout()) throw timeout
            val reason = "the hold has been lost in an outage: ${timeout.message}"
            loss.markLost(reason)
            throw claimLostException(reason, Outcome.MAYBE_APPLIED).initCause(timeout)
        }

    /** Runs [block] like [whileHeld], but returns `null` if the resource is lost. */
    public suspend fun <R> whileHeldOrNull(block: suspend CoroutineScope.() -> R): R? =
        try {
            whileHeld(block)
        } catch (lost: ClaimLostException) {
            if (isHeld) throw lost else null
        }

    private val isLost: Boolean get() = !isHeld && !loss.isEnding

    /** Returns `true` if the [failure] of a block means that the resource is lost. */
    internal open fun isEndedBy(failure: PinfoldException): Boolean = isLost

    /** Returns `true` if a `withTimeout` that has just failed a block ends the hold. */
    internal open fun isEndedByTimeout(): Boolean = false

    /**
     * Releases the resource. Once this function returns, another client can acquire it. Does
     * nothing if the resource has already been lost or released.
     *
     * A running [whileHeld] block is cancelled as for a loss, unless it is the caller. This
     * function does not wait for the block. To let it finish its step, cancel and join it first.
     */
    public suspend fun release() {
        if (loss.hasEnded) return
        loss.markReleased()
        session.stop(loss.stopOperation, handle)
    }

    /**
     * Runs an [operation] that releases the resource as a side effect, such as completing a job. If
     * [operation] succeeds, the resource is reported as released rather than lost.
     */
    internal suspend fun endWith(operation: suspend () -> Unit) {
        loss.isEnding = true
        try {
            operation()
        } catch (failure: Exception) {
            // A rejected operation can still have released the resource.
            loss.isEnding = loss.hasEnded && loss.await() == null
            throw failure
        }
    }

    /** Runs [block] like [whileHeld], then releases the resource even if the block throws. */
    internal suspend fun <R> runAndRelease(block: suspend CoroutineScope.() -> R): R =
        try {
            whileHeld(block)
        } finally {
            withContext(NonCancellable) { release() }
        }
}

/**
 * Returns the result of [acquire], or `null` if [wait] elapses first.
 *
 * `withTimeoutOrNull` discards the value of a block that returns just as the time ends, so the
 * resource leaves the block through a variable.
 */
internal suspend fun <T : Held> acquireWithin(
    wait: Duration,
    acquire: suspend () -> T,
): T? {
    require(wait.isPositive()) { "wait is $wait, but must be positive" }
    var held: T? = null
    try {
        withTimeoutOrNull(wait) { held = acquire() }
    } catch (cancelled: CancellationException) {
        held?.let { it.session.send(it.loss.stopOperation, value(it.handle)) }
        throw cancelled
    }
    return held
}

/** A lock, lease, leadership, group membership, partition or queue item that this client holds. */
public open class Hold internal constructor(
    session: Session,
    fields: HoldFields,
    loss: LossListener,
    private val checkPath: String = fields.path,
) : Held(session, fields.recipe, loss) {
    /**
     * The fencing token, which increases with each new holder. Send the token with every write to
     * an external system, so that the system can reject writes from earlier holders.
     */
    public val token: Long = fields.token

    /** The path of the holder's znode. */
    public val path: String = fields.path

    /**
     * Returns a check operation to include in a `multi`. The check fails the `multi` if this hold
     * has been lost. The server performs the check, so it detects a loss that this process has not
     * noticed yet.
     */
    public fun check(): MultiOp = MultiOp.Check(checkPath)

    /**
     * Applies [ops] atomically, but only if this client is still the holder. If the connection is
     * lost, the write is not repeated, and may have been applied.
     *
     * @throws ClaimLostException if the hold has been lost.
     */
    public suspend fun write(ops: List<MultiOp>): List<MultiResult> = session.holdWrite(handle, ops)

    override fun toString(): String = "${this::class.simpleName}($path, token $token)"
}
