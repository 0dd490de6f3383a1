package pinfold

import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.flow
import kotlinx.coroutines.withContext
import pinfold.internal.Running
import pinfold.internal.Session
import pinfold.internal.bytesOrNull
import pinfold.internal.ffi.Value
import pinfold.internal.list
import pinfold.internal.long
import pinfold.internal.stop
import pinfold.internal.text
import pinfold.internal.value

/** The member that owns an item of a [Partitioner], as [Client.watchOwners] reports it. */
public class Owner(
    /** The ID of the member. */
    public val id: String,
    /** The data that the member has published. The items of one member share the array. */
    public val data: ByteArray,
    /** The fencing token of the member's hold on the item. */
    public val token: Long,
) {
    override fun equals(other: Any?): Boolean =
        other is Owner && id == other.id && token == other.token && data.contentEquals(other.data)

    override fun hashCode(): Int = 31 * id.hashCode() + token.hashCode()

    override fun toString(): String = "Owner(id=$id, data=${data.size} bytes, token=$token)"
}

/** The handle of a watch of owners. Its states are requested one by one, so it has no events. */
private object OwnersWatch : Running {
    override val stopOperation = "cache_unwatch"

    override fun onEvent(
        handle: Long,
        event: RecipeEvent,
    ) {}
}

/** Returns the flow of [Client.watchOwners]. */
internal fun Session.owners(path: String): Flow<Map<String, Owner>> =
    flow {
        val watch = start(OwnersWatch, "cache_watch_owners", value(path)).long
        try {
            while (true) emit(ownersOf(nextState(watch) ?: break))
        } finally {
            withContext(NonCancellable) { stop(OwnersWatch.stopOperation, watch) }
        }
    }

/** Waits for the next state of [watch]. Returns `null` once the client is closed. */
private suspend fun Session.nextState(watch: Long): Value? =
    try {
        call("cache_next_state", value(watch))
    } catch (_: ClosedException) {
        null
    } catch (_: InvalidHandleException) {
        null
    }

/** Converts a state of `cache_watch_owners`, which has each member's data only once. */
private fun ownersOf(state: Value): Map<String, Owner> {
    val published = HashMap<String, ByteArray>()
    return state.list.associate { record ->
        val (item, id, data, token) = record.list
        data.bytesOrNull?.let { published[id.text] = it }
        item.text to Owner(id.text, published.getValue(id.text), token.long)
    }
}
