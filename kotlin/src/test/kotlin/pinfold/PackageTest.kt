package pinfold

import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertNotNull
import org.junit.jupiter.api.Test
import java.lang.ref.WeakReference

/** Tests what the package needs from a program's compiler and garbage collector. */
class PackageTest {
    @Test
    fun `the oldest supported compiler can read the classes`() {
        // Kotlin 1.9 reads metadata up to version 2.0.
        val metadata = Client::class.java.getAnnotation(Metadata::class.java)
        assertEquals(listOf(2, 0), metadata.metadataVersion.take(2))
    }

    @Test
    fun `a server keeps running if the program keeps only its address`() {
        val (address, server) = startServer()
        val garbage = WeakReference(Any())
        while (garbage.get() != null) System.gc()

        checkNotNull(server.get()) { "the server was collected" }.use {
            runBlocking { Client.connect(address).use { assertNotNull(it.exists("/")) } }
        }
    }

    private fun startServer(): Pair<String, WeakReference<Server>> =
        Server.start().let { it.address to WeakReference(it) }
}
