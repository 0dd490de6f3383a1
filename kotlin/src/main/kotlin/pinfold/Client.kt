package pinfold

import kotlinx.coroutines.flow.Flow
import pinfold.internal.Log
import pinfold.internal.Session
import pinfold.internal.ffi.NativeClient
import pinfold.internal.native
import pinfold.internal.treeCopy
import pinfold.internal.treeDelete
import pinfold.internal.treeEnsure
import pinfold.internal.treePut
import kotlin.time.Duration
import kotlin.time.Duration.Companion.milliseconds

/**
 * A client for a single ZooKeeper session.
 *
 * Operations are sent in the order in which their functions are called. If a coroutine is
 * cancelled, it stops waiting for the response. Note that the server may still apply the operation.
 * Once the session expires, every operation throws [SessionExpiredException] unless
 * [renewSession][ClientOptions.renewSession] is set.
 *
 * Each client runs a background thread until it is closed.
 */
public class Client private constructor(
    native: NativeClient,
    private val renewsSession: Boolean,
    unreadEventLimit: Int,
) : Operations(Session(native, renewsSession, unreadEventLimit)),
    AutoCloseable {
    /** The current state of the session. */
    public val state: SessionState get() = session.state

    /** A flow that emits the current state of the session, followed by each state change. */
    public val states: Flow<SessionState> get() = session.states

    /** The session ID, or 0 if the client has not connected yet. */
    public val sessionId: Long get() = session.native.sessionId()

    /** The session timeout granted by the server, which may differ from the requested timeout. */
    public val sessionTimeout: Duration
        get() =
            session.native
                .sessionTimeoutMs()
                .toLong()
                .milliseconds

    /**
     * Sets a persistent watch on [path]. The watch reports every later change until it is closed.
     * The znode does not need to exist.
     */
    public suspend fun addWatch(
        path: String,
        mode: WatchMode = WatchMode.PERSISTENT,
    ): Watch = Watch.register(session, path, mode)

    /**
     * Returns a cold flow of the changes to the znode at [path]. With
     * [WatchMode.PERSISTENT_RECURSIVE], the flow also covers the znode's descendants.
     *
     * The watch is set when collection starts and removed when collection ends.
     */
    public fun watch(
        path: String,
        mode: WatchMode = WatchMode.PERSISTENT,
    ): Flow<WatchEvent> = Watch.asFlow(session, path, mode)

    /**
     * Returns a cold flow of maps from each owned item of the [Partitioner] at [path] to its
     * [Owner]. It emits the current map, and a new one after each change. The watch creates
     * nothing, so the map is empty while the partitioner does not exist.
     *
     * The flow can skip states or repeat one, but always reaches the latest, also after an outage
     * or an expired session. It completes when the client is closed, and throws [NoAuthException]
     * if the ACL denies a read.
     *
     * The map is a hint. An owner appears before its work has started, and stays for a session
     * timeout after a crash. It must therefore check [Hold.isHeld] before it answers a request.
     */
    public fun watchOwners(path: String): Flow<Map<String, Owner>> = session.owners(path)

    /**
     * Creates a znode and any missing parents. Each new znode is empty and persistent. Existing
     * znodes are left unchanged.
     */
    public suspend fun ensurePath(path: String): Unit = session.treeEnsure(path)

    /**
     * Sets the data of a znode, or creates it with that data and any missing parents. A new znode
     * is persistent, and no watcher sees it empty.
     *
     * A client's overlapping calls for one path take effect in order. Like [set], the call does not
     * repeat a write whose reply was lost.
     */
    public suspend fun putData(
        path: String,
        data: ByteArray,
    ): Unit = session.treePut(path, data)

    /** Deletes a znode and all of its descendants. Does nothing if the znode does not exist. */
    public suspend fun deleteTree(path: String): Unit = session.treeDelete(path)

    /**
     * Copies the znode at [path] and all of its descendants to the path [to], which must not exist.
     * Ephemeral znodes are skipped, and all copies are persistent.
     */
    public suspend fun copyTree(
        path: String,
        to: String,
    ): Unit = session.treeCopy(path, to)

    /**
     * Returns a new client with a new session. The new client uses the same options as this client,
     * and any credentials that were added with [addAuth].
     */
    public suspend fun renew(): Client =
        awaitConnected {
            Client(native { session.native.renew() }, renewsSession, session.unreadEventLimit)
        }

    /**
     * Closes the session. The server deletes the session's ephemeral znodes, which releases this
     * client's locks, leadership and jobs. Blocks the calling thread until the session is closed.
     * This function is idempotent.
     *
     * A block that runs under a [Leadership] or in [Partitioner.own] is cancelled, and keeps its
     * hold until it has ended. If that takes over a second, this function returns, and the session
     * ends with the block or after its timeout.
     */
    override fun close() {
        session.close()
    }

    override fun toString(): String = "Client(session 0x${sessionId.toString(16)}, $state)"

    public companion object {
        /**
         * Opens a session and suspends until the client is connected.
         *
         * @param hosts A comma-separated list of `host:port` addresses, optionally followed by a
         *   chroot path such as `/app`. It can be left out if
         *   [fromEnv][ClientOptions.fromEnv] is set.
         * @throws NotConnectedException if no server responds within
         *   [connectTimeout][ClientOptions.connectTimeout].
         */
        public suspend fun connect(
            hosts: String = "",
            options: ClientOptions.() -> Unit = {},
        ): Client = awaitConnected { open(hosts, options) }

        /**
         * Opens a session without waiting for a connection. Operations on the returned client
         * suspend until it is connected.
         */
        public fun open(
            hosts: String = "",
            options: ClientOptions.() -> Unit = {},
        ): Client {
            Log.start()
            val clientOptions = ClientOptions().apply(options)
            val native = native { NativeClient.open(hosts, clientOptions.values().asList()) }
            val renewsSession = clientOptions.renewSession || clientOptions.fromEnv
            return Client(native, renewsSession, clientOptions.unreadEventLimit)
        }

        private suspend fun awaitConnected(open: () -> Client): Client {
            val client = open()
            try {
                client.session.connect()
                return client
            } catch (failure: Throwable) {
                client.session.native.shut()
                throw failure
            }
        }
    }
}
