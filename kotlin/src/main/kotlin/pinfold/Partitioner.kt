package pinfold

import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.map
import pinfold.internal.EventBroadcaster
import pinfold.internal.PartitionRun
import pinfold.internal.Session
import pinfold.internal.each
import pinfold.internal.joinArguments
import pinfold.internal.long
import pinfold.internal.multiResultOf
import pinfold.internal.partitionerHeld
import pinfold.internal.partitionerRelease
import pinfold.internal.partitionerWrite
import pinfold.internal.stop
import pinfold.internal.value
import pinfold.internal.values
import java.util.concurrent.ConcurrentHashMap
import java.util.concurrent.atomic.AtomicLong
import kotlin.coroutines.CoroutineContext

/** A change to the ownership of an item, reported by a [Partitioner]. */
public sealed interface PartitionEvent {
    /** The name of the item. */
    public val item: String

    /** This member acquired [item] and can start working on it. [token] is the fencing token. */
    public data class Gained(
        override val item: String,
        public val token: Long,
    ) : PartitionEvent

    /**
     * [item] is being moved to another member. Finish working on the item, then call
     * [Partitioner.release].
     */
    public data class Revoked(
        override val item: String,
    ) : PartitionEvent

    /** This member lost [item]. Stop working on the item immediately. */
    public data class Lost(
        override val item: String,
        public val reason: String,
    ) : PartitionEvent
}

/**
 * Divides a set of items among the live members of a group. Each item has at most one owner at a
 * time.
 *
 * Most programs should call [own]. The [events] of [start] suit one that handles all its items in a
 * single loop.
 */
public class Partitioner private constructor(
    private val session: Session,
    private val handle: Long,
    private val broadcaster: EventBroadcaster<NumberedEvent>,
) {
    /** An event and its position among the events of this partitioner. */
    private class NumberedEvent(
        val number: Long,
        val event: PartitionEvent,
    )

    /** The latest gain of each item that any collector has received. */
    private val gains = ConcurrentHashMap<String, NumberedEvent>()

    /**
     * A hot flow that reports when this member gains an item, must release an item or loses an
     * item.
     *
     * The first collector receives every event since the start, and a later one begins with the 64
     * most recent. The flow throws the error that ends the recipe, or [NoWatcherException] if its
     * uncollected events reach [unreadEventLimit][ClientOptions.unreadEventLimit].
     *
     * [write] and [release] apply to the ownership of the item's latest [PartitionEvent.Gained]
     * that any collector has received, or to the current ownership if there was none.
     */
    public val events: Flow<PartitionEvent> = broadcaster.events.map(::receive)

    private fun receive(numbered: NumberedEvent): PartitionEvent {
        if (numbered.event is PartitionEvent.Gained) {
            // A later collector replays old gains, which must not replace newer ones.
            gains.merge(numbered.event.item, numbered) { old, new ->
                if (new.number > old.number) new else old
            }
        }
        return numbered.event
    }

    /** Returns the token of the latest gain of [item] that any collector has received. */
    private fun tokenOf(item: String): Long? = (gains[item]?.event as? PartitionEvent.Gained)?.token

    /** Returns the items that this member currently owns. Does not contact a server. */
    public suspend fun held(): List<Partition> = session.partitionerHeld(handle)

    /**
     * Releases [item] so that another member can acquire it. Note that if the item is still
     * assigned to this member, this member acquires the item again. Does nothing if the ownership
     * that [events] last reported has ended.
     */
    public suspend fun release(item: String) {
        val token = tokenOf(item) ?: return session.partitionerRelease(handle, item)
        session.call("partitioner_release_claim", value(handle), value(item), value(token))
    }

    /**
     * Applies [ops] atomically, but only if this member still owns [item].
     *
     * @throws ClaimLostException if this member does not own the item, or owns it again and
     *   [events] has yet to report that.
     */
    public suspend fun write(
        item: String,
        ops: List<MultiOp>,
    ): List<MultiResult> {
        val token = tokenOf(item) ?: return session.partitionerWrite(handle, item, ops)
        val arguments = arrayOf(value(handle), value(item), values(ops) { value(it) }, value(token))
        return session.call("partitioner_write_claim", *arguments).each(::multiResultOf)
    }

    /**
     * Releases all items and leaves the group. Finish all work on the items before calling this
     * function. This function is idempotent.
     */
    public suspend fun close(): Unit = session.stop(broadcaster.stopOperation, handle)

    public companion object {
        /**
         * Joins the group at [path], and runs [block] in a child coroutine for each ownership of an
         * item. Cancelling the caller cancels all blocks, waits for them, and leaves the group. The
         * function returns normally only when the client is closed.
         *
         *     Partitioner.own(client, "/shards", name, items, even = true) { item, hold ->
         *         while (isActive && hold.isHeld) {
         *             val checkpoint = MultiOp.Set("/offsets/$item", process(item))
         *             withContext(NonCancellable) { hold.write(listOf(checkpoint)) }
         *         }
         *     }
         *
         * A block is cancelled if its item is lost or assigned to another member. In the second
         * case, [Hold.write] still stores the last step, and the item is released when the block
         * has completed. Two blocks for one item never overlap.
         *
         * The item is released and claimed again if its block returns earlier, throws because the
         * connection was lost, or a `withTimeout` in it elapses during an outage. Any other
         * exception cancels all blocks, and the first one is thrown once the member has left. Its
         * message, or a suppressed exception, names the item. A timeout is also logged.
         *
         * @param id The ID of this member. If another member has it, this one waits until that
         *   member is gone.
         * @param items The items to distribute. Each must be a valid znode name, and all members
         *   must pass the same items.
         * @param capacity The amount of work that this member can take, relative to the other
         *   members. A member with capacity 0 receives no items.
         * @param even Whether each member's share must be within one item of its exact proportion.
         *   The default division is only proportional on average, but moves fewer items. The option
         *   has no effect unless every member has it and lists the same items.
         * @param context The coroutine context for the blocks. On [Dispatchers.IO], they do not
         *   count towards its limit of threads.
         * @param data What this member publishes, such as its address. [Client.watchOwners] reports
         *   it with each of the member's items.
         * @throws SessionExpiredException if the session expires and the client does not have
         *   [renewSession][ClientOptions.renewSession].
         * @throws ClaimLostException if another client deletes this member's znode.
         */
        public suspend fun own(
            client: Client,
            path: String,
            id: String,
            items: List<String>,
            capacity: Int = 1,
            even: Boolean = false,
            context: CoroutineContext = Dispatchers.IO,
            data: ByteArray = ByteArray(0),
            block: suspend CoroutineScope.(item: String, hold: Hold) -> Unit,
        ): Unit =
            PartitionRun(client.session, path, context, block).run(id, items, capacity, even, data)

        /**
         * Joins the group at [path] and starts acquiring this member's share of the items.
         *
         * @param id The ID of this member, which must be unique within the group.
         * @param items The items to distribute. Each must be a valid znode name, and all members
         *   must pass the same items.
         * @param capacity The amount of work that this member can take, relative to the other
         *   members. A member with capacity 0 receives no items.
         * @param data What this member publishes, such as its address. [Client.watchOwners] reports
         *   it with each of the member's items.
         */
        public suspend fun start(
            client: Client,
            path: String,
            id: String,
            items: List<String>,
            capacity: Int = 1,
            data: ByteArray = ByteArray(0),
        ): Partitioner {
            val count = AtomicLong()
            val convert = { event: RecipeEvent ->
                partitionEvent(event)?.let { NumberedEvent(count.incrementAndGet(), it) }
            }
            val broadcaster = EventBroadcaster(client.session, "partitioner_close", convert)
            val session = client.session
            val arguments =
                joinArguments(path, id, items, capacity, even = false, forRun = false, data)
            val handle = session.start(broadcaster, "partitioner_join", *arguments).long
            return Partitioner(session, handle, broadcaster)
        }
    }
}

private fun partitionEvent(event: RecipeEvent): PartitionEvent? =
    when (event.kind) {
        RecipeEventKind.PARTITION_GAINED -> PartitionEvent.Gained(event.item, event.token)
        RecipeEventKind.PARTITION_REVOKED -> PartitionEvent.Revoked(event.item)
        RecipeEventKind.PARTITION_LOST -> PartitionEvent.Lost(event.item, event.reason)
        else -> null
    }
