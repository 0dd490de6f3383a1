package pinfold

import pinfold.internal.LossListener
import pinfold.internal.Session
import pinfold.internal.ffi.Value
import pinfold.internal.lockingQueueComplete
import pinfold.internal.lockingQueueConsume
import pinfold.internal.lockingQueueLength
import pinfold.internal.lockingQueuePeek
import pinfold.internal.lockingQueuePut
import pinfold.internal.lockingQueuePutMany
import pinfold.internal.orNull
import pinfold.internal.queueLength
import pinfold.internal.queuePeek
import pinfold.internal.queuePut
import pinfold.internal.queuePutMany
import pinfold.internal.value
import kotlin.time.Duration

private const val DEFAULT_PRIORITY = 100

/**
 * A distributed queue that delivers each item to one consumer.
 *
 * An item is lost if its consumer crashes after taking it. Use a [LockingQueue] to keep items until
 * they are processed.
 *
 * Priorities range from 0 (delivered first) to 999 (delivered last), and the default is 100. Items
 * of equal priority are delivered in FIFO order.
 */
public class Queue(
    client: Client,
    private val path: String,
) {
    private val session = client.session

    /**
     * Adds an item after the existing items of the same priority. A lost response never causes a
     * duplicate.
     */
    public suspend fun put(
        data: ByteArray,
        priority: Int = DEFAULT_PRIORITY,
    ): Unit = session.queuePut(path, data, priority)

    /**
     * Adds [items] in order, without waiting for a response to each one. The items are written in
     * atomic batches of up to 128. If this function fails, some batches might already be in the
     * queue.
     */
    public suspend fun putAll(
        items: List<ByteArray>,
        priority: Int = DEFAULT_PRIORITY,
    ): Unit = session.queuePutMany(path, items, priority)

    /**
     * Removes and returns the first item, suspending while the queue is empty. If the calling
     * coroutine is cancelled, the item stays in the queue.
     */
    public suspend fun take(): QueueItem =
        checkNotNull(take(null)) { "taking without a time limit returned no item" }

    /** Removes and returns the first item, or returns `null` if the queue is empty. */
    public suspend fun tryTake(): QueueItem? = take(Duration.ZERO)

    /**
     * Removes and returns the first item, or returns `null` if [wait] elapses first. Unlike
     * `withTimeout` around [take], this never discards an item.
     */
    public suspend fun tryTake(wait: Duration): QueueItem? = take(wait)

    private suspend fun take(wait: Duration?): QueueItem? =
        session
            .take("queue_take", value(path), value("wait", wait), giveBack = ::putBack)
            .orNull { queueItemOf(it) }

    private fun putBack(taken: Value) {
        val item = queueItemOf(taken)
        session.send("queue_put_back", value(path), value(item.path), value(item.data))
    }

    /** Returns the first item without removing it, or `null` if the queue is empty. */
    public suspend fun peek(): QueueItem? = session.queuePeek(path)

    /** Returns the number of items in the queue. */
    public suspend fun size(): Long = session.queueLength(path)
}

/**
 * A distributed queue that keeps each item until a consumer completes it. Items are ordered by
 * priority, as in a [Queue].
 */
public class LockingQueue(
    client: Client,
    private val path: String,
) {
    private val session = client.session

    /**
     * Adds an item after the existing items of the same priority. A lost response never causes a
     * duplicate.
     */
    public suspend fun put(
        data: ByteArray,
        priority: Int = DEFAULT_PRIORITY,
    ): Unit = session.lockingQueuePut(path, data, priority)

    /**
     * Adds [items] in order, without waiting for a response to each one. The items are written in
     * atomic batches of up to 128. If this function fails, some batches might already be in the
     * queue.
     */
    public suspend fun putAll(
        items: List<ByteArray>,
        priority: Int = DEFAULT_PRIORITY,
    ): Unit = session.lockingQueuePutMany(path, items, priority)

    /** Locks and returns the first unlocked item, suspending until there is one. */
    public suspend fun consume(): Consumption =
        checkNotNull(consume(null)) { "consuming without a time limit returned no item" }

    /** Locks and returns the first unlocked item, or returns `null` if there is no such item. */
    public suspend fun tryConsume(): Consumption? = consume(Duration.ZERO)

    /** Locks and returns the first unlocked item, or returns `null` if [wait] elapses first. */
    public suspend fun tryConsume(wait: Duration): Consumption? = consume(wait)

    private suspend fun consume(wait: Duration?): Consumption? {
        val loss = LossListener("hold_release")
        return session.lockingQueueConsume(loss, path, wait)?.let { Consumption(session, it, loss) }
    }

    /** Returns the first unlocked item without locking it, or `null` if there is no such item. */
    public suspend fun peek(): QueueItem? = session.lockingQueuePeek(path)

    /** Returns the number of items in the queue, including items that consumers have locked. */
    public suspend fun size(): Long = session.lockingQueueLength(path)
}

/**
 * An item of a [LockingQueue] that this client has locked for processing. If the item is released
 * or lost, another consumer can take it.
 */
public class Consumption internal constructor(
    session: Session,
    fields: ConsumptionFields,
    loss: LossListener,
) : Hold(session, HoldFields(fields.recipe, fields.token, fields.path), loss, fields.checkPath) {
    /** The data of the item. */
    public val data: ByteArray = fields.data

    /** The priority of the item. Lower values are delivered first. */
    public val priority: Int = fields.priority

    /**
     * Deletes the item and applies [ops] in the same atomic `multi`. If the server rejects the
     * `multi`, the item is returned to the queue.
     */
    public suspend fun complete(ops: List<MultiOp> = emptyList()): Unit =
        endWith { session.lockingQueueComplete(handle, ops) }
}
