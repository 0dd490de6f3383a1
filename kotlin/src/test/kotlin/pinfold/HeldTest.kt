package pinfold

import kotlinx.coroutines.CompletableDeferred
import kotlinx.coroutines.CoroutineScope
import kotlinx.coroutines.CoroutineStart
import kotlinx.coroutines.Dispatchers
import kotlinx.coroutines.Job
import kotlinx.coroutines.asCoroutineDispatcher
import kotlinx.coroutines.asExecutor
import kotlinx.coroutines.async
import kotlinx.coroutines.awaitCancellation
import kotlinx.coroutines.cancelAndJoin
import kotlinx.coroutines.delay
import kotlinx.coroutines.flow.first
import kotlinx.coroutines.flow.map
import kotlinx.coroutines.flow.take
import kotlinx.coroutines.flow.toList
import kotlinx.coroutines.launch
import kotlinx.coroutines.runBlocking
import kotlinx.coroutines.withTimeoutOrNull
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertFalse
import org.junit.jupiter.api.Assertions.assertNotNull
import org.junit.jupiter.api.Assertions.assertNull
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.params.ParameterizedClass
import org.junit.jupiter.params.provider.MethodSource
import java.util.concurrent.Executor
import java.util.concurrent.atomic.AtomicInteger
import kotlin.time.Duration.Companion.milliseconds

@ParameterizedClass
@MethodSource("pinfold.Servers#all")
class HeldTest(
    private val server: String,
) {
    @Test
    fun `a lock has one holder at a time`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                var holders = 0
                var maxHolders = 0
                concurrently(8) {
                    Lock(client, "/lock").withLock {
                        maxHolders = maxOf(maxHolders, ++holders)
                        client.sync("/")
                        holders--
                    }
                }
                assertEquals(1, maxHolders)
                assertEquals(emptyList<Participant>(), Lock(client, "/lock").participants())
            }
        }

    @Test
    fun `a released hold runs no block`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val hold = Lock(client, "/lock").acquire()
                hold.release()
                assertNull(hold.whileHeldOrNull { "ran" })
            }
        }

    @Test
    fun `the holder is told before a close or the end of a term releases anything`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { rival ->
                // An unconfined coroutine resumes on the thread that reports the loss.
                fun existsAtLoss(hold: Hold) =
                    async(Dispatchers.Unconfined) {
                        assertNotNull(hold.awaitLoss())
                        runBlocking { rival.exists(hold.path) }
                    }
                val client = Client.connect(hosts)
                val terms = LeaderElection(client, "/election").terms()
                assertNotNull(terms.map { existsAtLoss(it) }.first().await())
                val found = existsAtLoss(Lock(client, "/lock").acquire())
                client.close()
                assertNotNull(found.await())
            }
        }

    @Test
    fun `a cancellation at any suspension leaves the lock free`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val lock = Lock(client, "/lock")
                var step = 0
                do {
                    val job = Job()
                    val remaining = AtomicInteger(++step)
                    val cancelling =
                        Executor {
                            if (remaining.decrementAndGet() == 0) job.cancel()
                            Dispatchers.Default.asExecutor().execute(it)
                        }
                    val scope = CoroutineScope(job + cancelling.asCoroutineDispatcher())
                    scope.launch { lock.withLock { client.sync("/") } }.join()
                    lock.withLock {}
                } while (job.isCancelled)
            }
        }

    @Test
    fun `an acquire that times out leaves the lock queue`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val lock = Lock(client, "/lock")
                val hold = lock.acquire(bytes("me"))
                assertTrue(hold.isHeld)
                assertNull(lock.tryAcquire())
                assertNull(withTimeoutOrNull(50.milliseconds) { lock.acquire() })
                // The cancelled call deletes its znode in the background.
                while (lock.participants().size > 1) delay(10)
                assertEquals(listOf("me"), lock.participants().map { it.data.text })
                hold.release()
                hold.release()
                assertFalse(hold.isHeld)
                assertNotNull(lock.tryAcquire())
            }
        }

    @Test
    fun `cancelling an acquire at any point does not leak the lock`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val lock = Lock(client, "/lock")
                repeat(100) { round ->
                    val wait = launch { lock.acquire().release() }
                    repeat(round % 20) { client.exists("/") }
                    wait.cancelAndJoin()
                }
                lock.acquire().release()
            }
        }

    @Test
    fun `readers share a read-write lock and a writer holds it exclusively`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val lock = ReadWriteLock(client, "/lock")
                val readers = List(2) { lock.readLock.acquire() }
                assertNull(lock.writeLock.tryAcquire())
                readers.forEach { it.release() }
                lock.writeLock.withLock { assertNull(lock.readLock.tryAcquire()) }
            }
        }

    @Test
    fun `a semaphore grants no more leases than it has permits`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val semaphore = Semaphore(client, "/semaphore", permits = 2)
                val first = semaphore.acquire()
                semaphore.withPermit { assertNull(semaphore.tryAcquire()) }
                assertEquals(1, semaphore.participants().size)
                first.release()
            }
        }

    @Test
    fun `losing leadership cancels the leader's block`() =
        inChroot(server) { hosts ->
            val client = Client.connect(hosts)
            val other = Client.connect(hosts)
            val election = LeaderElection(client, "/election")
            val started = CompletableDeferred<Leadership>()
            var isStopped = false
            val work =
                async(start = CoroutineStart.UNDISPATCHED) {
                    assertFailsWith<ClaimLostException> {
                        election.lead(bytes("A")) { leadership ->
                            started.complete(leadership)
                            try {
                                awaitCancellation()
                            } finally {
                                isStopped = true
                            }
                        }
                    }
                }
            val leadership = started.await()
            assertEquals("A", election.leader()?.data.text)
            other.delete(leadership.path)
            work.await()
            assertTrue(isStopped)
            assertFalse(leadership.isHeld)
            assertFailsWith<ClaimLostException> {
                leadership.write(listOf(MultiOp.Create("/late")))
            }
            assertNull(other.exists("/late"))
            other.close()
            client.close()
        }

    @Test
    fun `successive terms have increasing tokens and can be observed`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val election = LeaderElection(client, "/election")
                val tokens =
                    election
                        .terms(bytes("A"))
                        .take(3)
                        .toList()
                        .map { term -> term.token }
                assertEquals(tokens.sorted().distinct(), tokens)
                assertFalse(election.isLeader)
                val leadership = election.campaign(bytes("B"))
                assertTrue(election.isLeader)
                val seen = election.observe().take(1).toList()
                assertEquals(Leader(bytes("B"), leadership.token), seen.single())
                val outcome =
                    leadership.whileHeldOrNull {
                        client.delete(leadership.path)
                        awaitCancellation()
                    }
                assertNull(outcome)
                assertNotNull(leadership.awaitLoss())
                assertFalse(election.isLeader)
            }
        }

    @Test
    fun `withLock rethrows the block's exception and releases the lock`() =
        inChroot(server) { hosts ->
            Client.connect(hosts).use { client ->
                val lock = Lock(client, "/lock")
                assertFailsWith<IllegalStateException> { lock.withLock { error("no") } }
                assertNotNull(lock.tryAcquire())
            }
        }
}
