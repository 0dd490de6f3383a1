package pinfold

import kotlinx.coroutines.CoroutineScope
import pinfold.internal.LossListener
import pinfold.internal.Running
import pinfold.internal.lockAcquire
import pinfold.internal.lockParticipants
import pinfold.internal.readWriteLockAcquire
import pinfold.internal.readWriteLockParticipants
import pinfold.internal.semaphoreAcquire
import pinfold.internal.semaphoreParticipants
import kotlin.time.Duration

/**
 * A distributed lock that is shared by all clients that use the same path.
 *
 * The lock is fair, so waiting clients acquire it in request order. It is not reentrant.
 *
 *     Lock(client, "/backup").withLock { hold ->
 *         while (isActive && hold.isHeld && hasWork()) doOneStep()
 *     }
 */
public class Lock private constructor(
    private val queue: LockQueue,
) {
    /**
     * Creates an exclusive lock. The znode at [path] is created on the first acquisition.
     *
     * @param removeWhenEmpty Whether the last client to leave deletes the znode at [path].
     */
    public constructor(
        client: Client,
        path: String,
        layout: LockLayout = LockLayout.PINFOLD,
        removeWhenEmpty: Boolean = false,
    ) : this(
        object : LockQueue(client) {
            override suspend fun join(
                running: Running,
                data: ByteArray,
                wait: Duration?,
            ) = session.lockAcquire(running, path, data, layout, wait, removeWhenEmpty)

            override suspend fun participants() = session.lockParticipants(path, layout)
        },
    )

    internal constructor(
        client: Client,
        path: String,
        mode: LockMode,
        layout: LockLayout,
        removeWhenEmpty: Boolean,
    ) : this(
        object : LockQueue(client) {
            override suspend fun join(
                running: Running,
                data: ByteArray,
                wait: Duration?,
            ) = session.readWriteLockAcquire(
                running,
                path,
                mode,
                data,
                layout,
                wait,
                removeWhenEmpty,
            )

            override suspend fun participants() = session.readWriteLockParticipants(path, layout)
        },
    )

    /**
     * Acquires the lock, suspending until it is available.
     *
     * To limit the wait, use [tryAcquire]. `withTimeout` can discard a hold without releasing it.
     *
     * @param data Data to publish to other clients. They can read the data while this client waits
     *   for the lock or holds it.
     */
    public suspend fun acquire(data: ByteArray = ByteArray(0)): Hold = queue.acquire(data)

    /** Acquires the lock if it is available without waiting, and returns `null` otherwise. */
    public suspend fun tryAcquire(data: ByteArray = ByteArray(0)): Hold? = queue.tryAcquire(data)

    /** Acquires the lock, or returns `null` if [wait] elapses first. */
    public suspend fun tryAcquire(
        wait: Duration,
        data: ByteArray = ByteArray(0),
    ): Hold? = queue.hold(data, wait)

    /**
     * Acquires the lock, runs [block] and then releases the lock. The block is cancelled if the
     * lock is lost.
     *
     * @throws ClaimLostException if the lock is lost before the block completes.
     */
    public suspend fun <R> withLock(
        data: ByteArray = ByteArray(0),
        block: suspend CoroutineScope.(Hold) -> R,
    ): R {
        val hold = acquire(data)
        return hold.runAndRelease { block(hold) }
    }

    /** Returns the lock holders and the waiting clients, in queue order. */
    public suspend fun participants(): List<Participant> = queue.participants()
}

/**
 * A distributed lock that can be held by any number of readers or by a single writer. Waiting
 * clients acquire the lock in request order.
 *
 * @param removeWhenEmpty Whether the last client to leave deletes the lock's znode.
 */
public class ReadWriteLock(
    client: Client,
    path: String,
    layout: LockLayout = LockLayout.PINFOLD,
    removeWhenEmpty: Boolean = false,
) {
    /** The lock for shared access. A reader waits for the writers ahead of it in the queue. */
    public val readLock: Lock = Lock(client, path, LockMode.READ, layout, removeWhenEmpty)

    /** The lock for exclusive access. A writer waits for all readers and writers ahead of it. */
    public val writeLock: Lock = Lock(client, path, LockMode.WRITE, layout, removeWhenEmpty)
}

/**
 * A distributed counting semaphore. Waiting clients acquire leases in request order.
 *
 * @param permits The number of leases that can be held at the same time. Must be at least 1, and
 *   all clients must use the same value.
 * @param removeWhenEmpty Whether the last client to leave deletes the semaphore's znode.
 */
public class Semaphore(
    client: Client,
    path: String,
    permits: Int,
    removeWhenEmpty: Boolean = false,
) {
    private val queue =
        object : LockQueue(client) {
            override suspend fun join(
                running: Running,
                data: ByteArray,
                wait: Duration?,
            ) = session.semaphoreAcquire(running, path, permits, data, wait, removeWhenEmpty)

            override suspend fun participants() = session.semaphoreParticipants(path, permits)
        }

    /**
     * Acquires a lease, suspending until one is available.
     *
     * To limit the wait, use [tryAcquire]. `withTimeout` can discard a hold without releasing it.
     */
    public suspend fun acquire(data: ByteArray = ByteArray(0)): Hold = queue.acquire(data)

    /** Acquires a lease if one is available without waiting, and returns `null` otherwise. */
    public suspend fun tryAcquire(data: ByteArray = ByteArray(0)): Hold? = queue.tryAcquire(data)

    /** Acquires a lease, or returns `null` if [wait] elapses first. */
    public suspend fun tryAcquire(
        wait: Duration,
        data: ByteArray = ByteArray(0),
    ): Hold? = queue.hold(data, wait)

    /**
     * Acquires a lease, runs [block] and then releases the lease. The block is cancelled if the
     * lease is lost.
     *
     * @throws ClaimLostException if the lease is lost before the block completes.
     */
    public suspend fun <R> withPermit(
        data: ByteArray = ByteArray(0),
        block: suspend CoroutineScope.(Hold) -> R,
    ): R {
        val hold = acquire(data)
        return hold.runAndRelease { block(hold) }
    }

    /** Returns the lease holders, followed by the waiting clients in order. */
    public suspend fun participants(): List<Participant> = queue.participants()
}

/** The queue of clients that hold or are waiting for a lock or semaphore. */
private abstract class LockQueue(
    client: Client,
) {
    val session = client.session

    /**
     * Joins the queue and suspends until this client is a holder. Returns `null` if [wait] elapses
     * first. If [wait] is `null`, there is no time limit.
     */
    abstract suspend fun join(
        running: Running,
        data: ByteArray,
        wait: Duration?,
    ): HoldFields?

    abstract suspend fun participants(): List<Participant>

    suspend fun acquire(data: ByteArray): Hold =
        checkNotNull(hold(data, null)) {
            "acquiring without a time limit returned no hold"
        }

    suspend fun tryAcquire(data: ByteArray): Hold? = hold(data, Duration.ZERO)

    suspend fun hold(
        data: ByteArray,
        wait: Duration?,
    ): Hold? {
        val loss = LossListener("hold_release")
        return join(loss, data, wait)?.let { Hold(session, it, loss) }
    }
}
