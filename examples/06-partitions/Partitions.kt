import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.awaitAll
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.coroutineScope
import kotlinx.coroutines.isActive
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withContext
import pinfold.Client
import pinfold.MultiOp
import pinfold.Partitioner
import pinfold.Server
import java.util.concurrent.atomic.AtomicInteger

fun main(args: Array<String>) {
    val hosts = args.firstOrNull() ?: return Server.start().use { consumeTwice(it.address) }
    consumeTwice(hosts)
}

/** Consumes three partitions. The second consumer continues from the first one's checkpoints. */
private fun consumeTwice(hosts: String) =
    runBlocking {
        Client.connect(hosts) { renewSession = true }.use { client ->
            consume(client, "A", 3)
            consume(client, "B", 5)
            client.deleteTree("/offsets")
        }
        println("done")
    }

/** Processes each partition up to the offset [end]. */
private suspend fun consume(
    client: Client,
    id: String,
    end: Int,
) = coroutineScope {
    val items = listOf("p0", "p1", "p2")
    val finished = items.associateWith { CompletableDeferred<Unit>() }
    val processed = AtomicInteger()

    val member =
        launch {
            // `own` runs its block in a coroutine for each partition that this member owns.
            Partitioner.own(client, "/consumers", id, items, even = true) { item, hold ->
                val path = "/offsets/$item"
                client.ensurePath(path)
                val stored = client.get(path).data?.decodeToString()
                for (offset in (stored?.toIntOrNull() ?: 0) until end) {
                    if (!isActive || !hold.isHeld) return@own
                    processed.incrementAndGet()
                    // The server rejects this write if the partition has another owner.
                    val checkpoint = MultiOp.Set(path, "${offset + 1}".encodeToByteArray())
                    withContext(NonCancellable) { hold.write(listOf(checkpoint)) }
                }

                // A service would instead wait for more records, until it is cancelled.
                finished.getValue(item).complete(Unit)
                awaitCancellation()
            }
        }

    finished.values.awaitAll()
    member.cancelAndJoin()
    println("$id processed $processed records")
}
