package pinfold

import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.launch
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.Timeout
import java.io.File
import java.util.concurrent.TimeUnit
import kotlin.random.Random
import kotlin.time.Duration.Companion.hours
import kotlin.time.Duration.Companion.milliseconds

/** The number of calls to cancel. Set `PINFOLD_CANCELS=10000` for a full run. */
private val cancels = System.getenv("PINFOLD_CANCELS")?.toInt() ?: 100

/** The fraction of each workload to run. Set `PINFOLD_WORK=1` for a full run. */
private val workFraction = System.getenv("PINFOLD_WORK")?.toDouble() ?: 0.002

/** The number of concurrent calls. */
private const val BATCH_SIZE = 500

/** Checks that sustained use leaks no resources and that cancelled calls leak no locks. */
@Timeout(1, unit = TimeUnit.HOURS)
class EnduranceTest {
    /**
     * The server to test against. We prefer an external server, because an embedded server would
     * add to the resource usage of this process.
     */
    private val server = System.getenv("PINFOLD_HOSTS") ?: Servers.all().last()

    @Test
    fun `randomly cancelled calls do not leak locks or leases`() =
        inChroot(server, 1.hours) { hosts ->
            Client.connect(hosts).use { client ->
                val lock = Lock(client, "/lock")
                val semaphore = Semaphore(client, "/semaphore", permits = 2)
                repeat(cancels / 10) {
                    concurrently(10) { number ->
                        val call =
                            launch {
                                when (number % 3) {
                                    0 -> lock.acquire().release()
                                    1 -> semaphore.acquire().release()
                                    else -> client.exists("/lock")
                                }
                            }
                        if (Random.nextBoolean()) delay(Random.nextInt(4).milliseconds)
                        call.cancel()
                        call.join()
                    }
                }
                lock.acquire().release()
                repeat(2) { semaphore.acquire() }
                assertEquals(emptyList<Participant>(), lock.participants())
            }
        }

    @Test
    fun `operations, watches, connections and workers do not leak resources`() =
        inChroot(server, 1.hours) { hosts ->
            Client.connect(hosts).use { client ->
                for ((name, fullCount, workload) in listOf(
                    Triple("operations", 1_000_000, ::operations),
                    Triple("watches", 100_000, ::watches),
                    Triple("connects", 10_000, ::connects),
                    Triple("workers", 300, ::workers),
                )) {
                    val count = maxOf(1, (fullCount * workFraction).toInt())
                    // Warm up first so that the baseline includes thread pools and other one-time
                    // allocations.
                    workload(client, hosts, count / 5 + 1)
                    val before = Usage.now()
                    workload(client, hosts, count)
                    val after = Usage.awaitBaseline(before)
                    println("$count $name: $before -> $after")
                    assertTrue(after.isWithin(before), "$name: $before -> $after")
                }
            }
        }
}

/**
 * The resources that this process uses. Only Pinfold's threads are counted, because the JVM starts
 * and stops its own threads at any time. So does the thread pool of the embedded server.
 */
private data class Usage(
    val threads: Int,
    val files: Int,
    val mebibytes: Long,
) {
    /**
     * Returns `true` if no resource has grown since [baseline]. Usage may be lower, because the
     * baseline can include a thread or a socket that was still closing.
     */
    fun isWithin(baseline: Usage): Boolean =
        threads <= baseline.threads &&
            files <= baseline.files &&
            mebibytes <= baseline.mebibytes + HEAP_TOLERANCE_MIB

    companion object {
        /** The allowed heap growth, in MiB. The allocator retains some freed memory. */
        private const val HEAP_TOLERANCE_MIB = 32L

        fun now(): Usage {
            System.gc()
            val tasks = File("/proc/self/task").listFiles().orEmpty()
            // A thread may exit before its name is read.
            val name = { task: File -> runCatching { File(task, "comm").readText() }.getOrNull() }
            val names = tasks.mapNotNull(name).map(String::trim)
            val heap = Runtime.getRuntime()
            return Usage(
                threads = names.count { it.startsWith("pinfold") && it != "pinfold-server" },
                files = File("/proc/self/fd").list().orEmpty().size,
                mebibytes = (heap.totalMemory() - heap.freeMemory()) shr 20,
            )
        }

        /** Waits about 5 seconds for usage to return to [before], and returns the last sample. */
        suspend fun awaitBaseline(before: Usage): Usage {
            repeat(100) {
                val now = now()
                if (now.isWithin(before)) return now
                delay(50.milliseconds)
            }
            return now()
        }
    }
}

private suspend fun batches(
    count: Int,
    call: suspend (Int) -> Unit,
) {
    for (first in 0 until count step BATCH_SIZE) {
        concurrently(minOf(BATCH_SIZE, count - first)) { call(first + it) }
    }
}

private suspend fun operations(
    client: Client,
    hosts: String,
    count: Int,
) = batches(count / 4 + 1) { number ->
    client.create("/n$number", bytes("some data"))
    client.get("/n$number")
    client.exists("/n$number/absent")
    client.delete("/n$number")
}

private suspend fun watches(
    client: Client,
    hosts: String,
    count: Int,
) {
    client.create("/watched")
    for (first in 0 until count step BATCH_SIZE) {
        val watches = concurrently(minOf(BATCH_SIZE, count - first)) { client.addWatch("/watched") }
        client.set("/watched", bytes(""))
        watches.forEach { watch ->
            watch.events.first()
            watch.close()
        }
    }
    client.delete("/watched")
}

private suspend fun connects(
    client: Client,
    hosts: String,
    count: Int,
) = repeat(count) { Client.connect(hosts).close() }

private suspend fun workers(
    client: Client,
    hosts: String,
    count: Int,
) {
    val master = Master.start(client, "/app", id = "m")
    val queue = TaskQueue(client, "/app")
    repeat(count) { number ->
        val worker = Worker.start(client, "/app", id = "w$number") { it.payload }
        val task = queue.submit(bytes("x"))
        assertEquals("x", queue.result(task).result.text)
        queue.forget(task)
        worker.stop()
    }
    master.stop()
}
