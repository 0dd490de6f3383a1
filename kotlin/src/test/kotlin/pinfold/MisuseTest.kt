package pinfold

import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import kotlin.time.Duration
import kotlin.time.Duration.Companion.milliseconds
import kotlin.time.Duration.Companion.seconds

/** Checks that invalid input is rejected with a helpful message and leaves the client usable. */
class MisuseTest {
    private val server = Servers.all().first()

    private inline fun assertRejects(
        part: String,
        call: () -> Unit,
    ) {
        val message = assertFailsWith<IllegalArgumentException>(call).message.orEmpty()
        assertTrue(message.contains(part), "expected \"$part\" in the message: $message")
    }

    @Test
    fun `invalid arguments are rejected with a message that names the problem`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                assertRejects("/a//b") { client.get("/a//b") }
                assertRejects("surrogate") { client.create("/\uD800") }
                assertRejects("surrogate") { client.create("/a\uDC00b") }
                assertRejects("negative") {
                    client.create("/a", mode = CreateMode.PERSISTENT_WITH_TTL, ttl = (-1).seconds)
                }
                assertRejects("permit") { Semaphore(client, "/s", permits = 0).acquire() }
                assertRejects("permits") { Semaphore(client, "/s", permits = -1).acquire() }
                assertRejects("capacity") { Worker.start(client, "/app", capacity = -1) { null } }
                assertRejects("handler") { Worker.start(client, "/app", emptyMap()) }
                assertRejects("payload") { TaskQueue(client, "/app").submit(ByteArray(2_000_000)) }
                assertRejects("priority") {
                    LeaderElection(client, "/e", priority = 1_000).campaign()
                }
                client.create("/\u00E9", ByteArray(0))
                client.delete("/\u00E9")
            }
        }

    @Test
    fun `invalid options are rejected with a message that names the problem`() =
        runBlocking<Unit> {
            assertRejects("sessionTimeout") {
                Client.open(server) { sessionTimeout = (-1).seconds }
            }
            assertRejects("session_timeout_ms") {
                Client.open(server) { sessionTimeout = Duration.ZERO }
            }
            assertRejects(
                "session_timeout_ms",
            ) { Client.open(server) { sessionTimeout = Duration.INFINITE } }
            assertRejects("in_flight_limit") { Client.open(server) { inFlightLimit = 0 } }
            assertRejects("sasl_password") { Client.open(server) { saslUser = "me" } }
            assertRejects("port") { Client.open("localhost:port") }
            val failure =
                assertFailsWith<NotConnectedException> {
                    Client.connect("127.0.0.1:1") {
                        connectTimeout =
                            50.milliseconds
                    }
                }
            assertTrue(failure.message.orEmpty().contains("127.0.0.1:1"), failure.message)
            assertFailsWith<ServerException> { Server.start { dataDir = "/dev/null/none" } }
        }

    @Test
    fun `an infinite duration means no time limit`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val task =
                    TaskQueue(client, "/app").submit(bytes("x")) {
                        startToClose =
                            Duration.INFINITE
                    }
                TaskQueue(client, "/app").claim().complete(bytes("y"))
                TaskQueue(client, "/app").result(task)
            }
        }
}
