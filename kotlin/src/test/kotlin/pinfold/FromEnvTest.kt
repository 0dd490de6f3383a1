package pinfold

import kotlinx.coroutines.runBlocking
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.extension.ExtendWith
import pinfold.junit.PinfoldExtension
import java.io.File

/** Tests a client that takes its options from the environment, which needs another process. */
@ExtendWith(PinfoldExtension::class)
class FromEnvTest {
    @Test
    fun `the variables protect the znodes of a client`(
        server: Server,
        stranger: Client,
    ): Unit =
        runBlocking {
            val java = File(System.getProperty("java.home"), "bin/java").path
            val libraries = System.getProperties().filterKeys { "library" in it.toString() }
            val flags = libraries.map { (name, value) -> "-D$name=$value" }
            val classPath = listOf("-cp", System.getProperty("java.class.path"))
            val child = ProcessBuilder(listOf(java) + flags + classPath + Child::class.java.name)
            child.environment() +=
                mapOf(
                    "PINFOLD_HOSTS" to server.address,
                    "PINFOLD_AUTH" to "digest:shop:secret",
                    "PINFOLD_DEFAULT_ACL" to "auth::cdrwa",
                )

            val process = child.redirectErrorStream(true).start()
            val output = process.inputStream.bufferedReader().readText()
            assertEquals(0, process.waitFor(), output)
            assertFailsWith<NoAuthException> { stranger.get("/own") }
        }

    @Test
    fun `a key that is given instead of its path is not quoted`(server: Server): Unit =
        runBlocking {
            val key = "-----BEGIN PRIVATE KEY-----\nhunter2\n"
            val error =
                assertFailsWith<IllegalArgumentException> {
                    Client.connect(server.address) { tlsCaFile = key }
                }
            val message = error.message.orEmpty()
            assertTrue("not a path" in message && "hunter2" !in message, message)
        }

    object Child {
        @JvmStatic
        fun main(arguments: Array<String>): Unit =
            runBlocking { Client.connect { fromEnv = true }.use { it.create("/own") } }
    }
}
