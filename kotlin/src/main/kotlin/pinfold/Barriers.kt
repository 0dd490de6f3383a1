package pinfold

import pinfold.internal.LossListener
import pinfold.internal.barrierIsSet
import pinfold.internal.barrierRemove
import pinfold.internal.barrierSet
import pinfold.internal.barrierWait
import pinfold.internal.counterAdd
import pinfold.internal.counterCompareAndSet
import pinfold.internal.counterGet
import pinfold.internal.counterSet
import pinfold.internal.doubleBarrierEnter
import kotlin.time.Duration

/** A distributed barrier. While the barrier is set, [await] suspends in every client. */
public class Barrier(
    client: Client,
    private val path: String,
) {
    private val session = client.session

    /**
     * Sets the barrier, or does nothing if it is already set. The barrier stays set after this
     * session ends.
     */
    public suspend fun set(): Unit = session.barrierSet(path)

    /** Removes the barrier, resuming every client that waits on it. */
    public suspend fun remove(): Unit = session.barrierRemove(path)

    /** Returns `true` if the barrier is set. */
    public suspend fun isSet(): Boolean = session.barrierIsSet(path)

    /** Suspends until the barrier is removed. Returns immediately if the barrier is not set. */
    public suspend fun await(): Unit = session.barrierWait(path)
}

/**
 * A barrier that a fixed number of clients enter and leave together.
 *
 * @param members The number of clients in a round. Must be at least 1, and all clients must use the
 *   same value.
 */
public class DoubleBarrier(
    client: Client,
    private val path: String,
    private val members: Int,
) {
    private val session = client.session

    /**
     * Enters the barrier and suspends until [members] clients have entered. These clients form one
     * [Round].
     */
    public suspend fun enter(): Round = Round(join())

    /** Like [enter], but returns `null` if [wait], which must be positive, elapses first. */
    public suspend fun tryEnter(wait: Duration): Round? = acquireWithin(wait, ::join)?.let(::Round)

    private suspend fun join(): Held {
        val loss = LossListener("double_barrier_leave")
        return Held(session, session.doubleBarrierEnter(loss, path, members), loss)
    }
}

/** A set of clients that entered a [DoubleBarrier] together. */
public class Round internal constructor(
    private val held: Held,
) {
    /**
     * Leaves the round and suspends until all of its other clients have left. A client whose
     * session ends counts as having left.
     */
    public suspend fun leave(): Unit = held.release()
}

/** A shared counter that applies each update exactly once. The initial value is 0. */
public class Counter(
    client: Client,
    private val path: String,
) {
    private val session = client.session

    /** Returns the current value. */
    public suspend fun get(): Long = session.counterGet(path)

    /**
     * Adds [addend] to the counter and returns the new value. The addition is applied exactly once,
     * even if a response is lost.
     */
    public suspend fun add(addend: Long): Long = session.counterAdd(path, addend)

    /** Sets the counter to [number], regardless of its current value. */
    public suspend fun set(number: Long): Unit = session.counterSet(path, number)

    /**
     * Sets the counter to [number] if its current value equals [expected]. Returns `true` if the
     * counter was set.
     */
    public suspend fun compareAndSet(
        expected: Long,
        number: Long,
    ): Boolean = session.counterCompareAndSet(path, expected, number)
}
