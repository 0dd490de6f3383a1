package pinfold

import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.Job
import kotlinx.coroutines.NonCancellable
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.channels.Channel
import kotlinx.coroutines.withContext
import kotlinx.coroutines.withTimeoutOrNull
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Test
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.minutes
import kotlin.time.Duration.Companion.seconds

/** Tests a worker whose `context` has a job. */
class WorkerScopeTest {
    /** Runs [test] with a master, and with a server whose sessions outlast the test. */
    private fun withQueue(test: suspend Fixture.() -> Unit) =
        Server.start { tickTime = 15.seconds }.use { server ->
            inChroot(server.address) { hosts ->
                Client.connect(hosts) { sessionTimeout = 5.minutes }.use { client ->
                    Master.start(client, "/app")
                    Fixture(server, hosts, client).test()
                }
            }
        }

    private class Fixture(
        val server: Server,
        val hosts: String,
        val client: Client,
    ) {
        val queue = TaskQueue(client, "/app")
        val scope = Job()
        val started = Channel<Unit>(Channel.UNLIMITED)
    }

    @Test
    fun `a cancelled scope keeps each task until its handler has ended`() =
        withQueue {
            val stepEnded = CompletableDeferred<Unit>()
            Worker.start(client, "/app", capacity = 2, context = scope) {
                started.send(Unit)
                if (it.payload.text == "slow") withContext(NonCancellable) { stepEnded.await() }
                awaitCancellation()
            }
            val (slow, fast) = listOf("slow", "fast").map { queue.submit(bytes(it)) }
            repeat(2) { started.receive() }
            Worker.start(client, "/app", capacity = 2) { bytes("${stepEnded.isCompleted}") }

            scope.cancel()
            queue.result(fast)
            // If the slow task had been returned too, it would run before this one.
            queue.result(queue.submit(bytes("later")))

            stepEnded.complete(Unit)
            assertEquals("true", queue.result(slow).result.text)
            scope.join()
        }

    @Test
    fun `closing the client after joining a cancelled scope fails no task`() =
        withQueue {
            val tasks = queue.submitAll(List(20) { bytes("") })
            Client.connect(hosts) { sessionTimeout = 5.minutes }.use { distant ->
                Worker.start(distant, "/app", capacity = tasks.size, context = scope) {
                    started.send(Unit)
                    awaitCancellation()
                }
                repeat(tasks.size) { started.receive() }
                server.delayLink(50.milliseconds, distant.sessionId)
                scope.cancelAndJoin()
            }

            Worker.start(client, "/app", capacity = tasks.size) { bytes("${it.attempt}") }
            for (task in tasks) assertEquals("1", queue.result(task).result.text)
        }

    @Test
    fun `a cancelled scope fails a task whose only attempt has begun`() =
        withQueue {
            Worker.start(client, "/app", context = scope) {
                started.send(Unit)
                awaitCancellation()
            }
            val task = queue.submit(bytes("")) { maxAttempts = 1 }
            started.receive()
            scope.cancelAndJoin()

            Worker.start(client, "/app") { bytes("again") }
            assertFailsWith<PinfoldException> { queue.result(task) }
        }

    @Test
    fun `a cancelled scope stops an idle worker`() =
        withQueue {
            Worker.start(client, "/app", context = scope) { null }
            scope.cancelAndJoin()
            assertEquals(emptyList<String>(), client.getChildren("/app/workers").names)
        }

    @Test
    fun `a cancelled scope waits out a short outage, but not a long one`() =
        withQueue {
            Worker.start(client, "/app", context = scope) { null }
            server.cutLink(client.sessionId)
            assertNull(withTimeoutOrNull(4.seconds) { scope.cancelAndJoin() })
            scope.join()
            server.restoreLink(client.sessionId)
        }

    @Test
    fun `a stopped worker lets its scope complete`() =
        withQueue {
            val worker = Worker.start(client, "/app", context = scope) { null }
            scope.complete()
            assertFalse(scope.isCompleted)

            worker.stop()
            scope.join()
            assertFalse(scope.isCancelled)
        }

    @Test
    fun `a failed start lets the scope complete`() =
        withQueue {
            assertFailsWith<IllegalArgumentException> {
                Worker.start(client, "/app", id = "a/b", context = scope) { null }
            }
            scope.complete()
            scope.join()
        }
}
