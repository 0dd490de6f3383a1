package pinfold

import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.onStart
import kotlinx.coroutines.launch
import pinfold.internal.EventBroadcaster
import pinfold.internal.Notifier
import pinfold.internal.Session
import pinfold.internal.cacheChildren
import pinfold.internal.cacheGet
import pinfold.internal.cacheNext
import pinfold.internal.cacheStart
import pinfold.internal.persistentNodeKept
import pinfold.internal.persistentNodeNow
import pinfold.internal.persistentNodeSet
import pinfold.internal.persistentNodeStart
import pinfold.internal.stop
import pinfold.internal.value

/** An event emitted by a [TreeCache]. */
public sealed interface CacheEvent {
    /** A znode was added to the cache. [mzxid] is the zxid of the last change to its data. */
    public class Added(
        public val path: String,
        public val data: ByteArray,
        public val mzxid: Long,
    ) : CacheEvent

    /** The data of a cached znode was set. */
    public class Changed(
        public val path: String,
        public val data: ByteArray,
        public val mzxid: Long,
    ) : CacheEvent

    /** A znode was deleted and removed from the cache. */
    public data class Removed(
        public val path: String,
    ) : CacheEvent

    /**
     * Marks the end of the initial list of znodes. The events that follow report changes to the
     * cache.
     */
    public data object Initialized : CacheEvent
}

/**
 * A local copy of a znode and its descendants. The cache updates itself when these znodes change on
 * the servers.
 */
public class TreeCache private constructor(
    private val session: Session,
    private val handle: Long,
    private val broadcaster: EventBroadcaster<CacheEvent>,
) {
    /** Starts with the first collector. Until then, the native cache merges the changes. */
    private val forwarding =
        CoroutineScope(Notifier.dispatcher).launch(start = CoroutineStart.LAZY) { forwardChanges() }

    /**
     * A hot flow of the changes to the cache. The flow continues across lost connections and
     * expired sessions, and rapid changes may be merged into one event.
     *
     * The first collector begins with the current state of each znode, and a later one with the 64
     * most recent events. The flow throws the error that ends the recipe, or [NoWatcherException]
     * if its uncollected events reach [unreadEventLimit][ClientOptions.unreadEventLimit].
     */
    public val events: Flow<CacheEvent> = broadcaster.events.onStart { forwarding.start() }

    /**
     * Returns the cached data and stat of a znode, or `null` if the znode is not in the cache. Does
     * not contact a server.
     */
    public suspend fun get(path: String): NodeData? = session.cacheGet(handle, path)

    /** Returns the sorted names of a znode's cached children. Does not contact a server. */
    public suspend fun children(path: String): List<String> = session.cacheChildren(handle, path)

    /** Stops updating the cache. This function is idempotent. */
    public suspend fun close(): Unit = session.stop(broadcaster.stopOperation, handle)

    /** Broadcasts each change until the cache stops. The inbox thread then ends the flows. */
    private suspend fun forwardChanges() {
        try {
            while (true) broadcaster.onEvent(handle, session.cacheNext(handle, null) ?: continue)
        } catch (failure: PinfoldException) {
            if (failure is InvalidHandleException || failure is ClosedException) return
            broadcaster.onFailure(failure)
            session.send(broadcaster.stopOperation, value(handle))
        }
    }

    public companion object {
        /**
         * Starts caching the subtree at [path], and suspends until the cache is populated. The
         * znode does not need to exist.
         *
         * @param maxDepth The number of levels to cache below the znode. 0 caches only the znode, 1
         *   adds its children, and -1 caches the whole subtree.
         */
        public suspend fun start(
            client: Client,
            path: String,
            maxDepth: Int = -1,
        ): TreeCache {
            val broadcaster = EventBroadcaster(client.session, "cache_stop", ::cacheEvent)
            val handle = client.session.cacheStart(broadcaster, path, maxDepth, asked = true)
            return TreeCache(client.session, handle, broadcaster)
        }
    }
}

private fun cacheEvent(event: RecipeEvent): CacheEvent? =
    when (event.kind) {
        RecipeEventKind.NODE_ADDED -> CacheEvent.Added(event.path, event.payload, event.token)
        RecipeEventKind.NODE_CHANGED -> CacheEvent.Changed(event.path, event.payload, event.token)
        RecipeEventKind.NODE_REMOVED -> CacheEvent.Removed(event.path)
        RecipeEventKind.INITIALIZED -> CacheEvent.Initialized
        else -> null
    }

/** An event emitted by a [PersistentNode]. */
public sealed interface NodeEvent {
    /** The znode exists. */
    public data class Kept(
        public val node: KeptNode,
    ) : NodeEvent

    /** The znode is missing and is being recreated. */
    public data class Gone(
        public val reason: String,
    ) : NodeEvent

    /**
     * A znode with a different owner occupies the path. The recipe waits until that znode is
     * deleted.
     */
    public data object Waiting : NodeEvent
}

/**
 * Keeps a znode in existence. The recipe recreates the znode if it is deleted or if the session
 * ends.
 */
public class PersistentNode private constructor(
    private val session: Session,
    private val handle: Long,
    private val broadcaster: EventBroadcaster<NodeEvent>,
) {
    /** A hot flow that reports each time the znode appears or disappears. */
    public val events: Flow<NodeEvent> = broadcaster.events

    /** Suspends until the znode exists, and returns its path and `czxid`. */
    public suspend fun kept(): KeptNode = session.persistentNodeKept(handle)

    /**
     * Returns the path and `czxid` of the znode, or `null` if the znode is not known to exist. Does
     * not contact a server.
     */
    public suspend fun now(): KeptNode? = session.persistentNodeNow(handle)

    /** Sets the data of the znode. The new data is also used whenever the znode is recreated. */
    public suspend fun set(data: ByteArray): Unit = session.persistentNodeSet(handle, data)

    /**
     * Stops maintaining the znode. An ephemeral znode is deleted before this function returns. This
     * function is idempotent.
     */
    public suspend fun close(): Unit = session.stop(broadcaster.stopOperation, handle)

    public companion object {
        /**
         * Starts maintaining a znode at [path].
         *
         * @param mode The mode of the znode, which must be `EPHEMERAL`, `EPHEMERAL_SEQUENTIAL` or
         *   `PERSISTENT`. A persistent znode remains after [close] is called.
         */
        public suspend fun start(
            client: Client,
            path: String,
            data: ByteArray = ByteArray(0),
            mode: CreateMode = CreateMode.EPHEMERAL,
        ): PersistentNode {
            val broadcaster =
                EventBroadcaster(client.session, "persistent_node_close", ::nodeEvent)
            val handle = client.session.persistentNodeStart(broadcaster, path, data, mode)
            return PersistentNode(client.session, handle, broadcaster)
        }
    }
}

private fun nodeEvent(event: RecipeEvent): NodeEvent? =
    when (event.kind) {
        RecipeEventKind.NODE_KEPT -> NodeEvent.Kept(KeptNode(event.path, event.token))
        RecipeEventKind.NODE_GONE -> NodeEvent.Gone(event.reason)
        RecipeEventKind.NODE_WAITING -> NodeEvent.Waiting
        else -> null
    }
