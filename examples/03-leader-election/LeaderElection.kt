import kotlinx.coroutines.runBlocking
import pinfold.Client
import pinfold.LeaderElection
import pinfold.Server

fun main(args: Array<String>) {
    val hosts = args.firstOrNull() ?: return Server.start().use { elect(it.address) }
    elect(hosts)
}

private fun elect(hosts: String) =
    runBlocking {
        val clients = List(2) { Client.connect(hosts) }
        val (electionOfA, electionOfB) = clients.map { LeaderElection(it, "/election") }

        // `lead` resigns when its block returns or throws. A service would loop while
        // `isActive && term.isHeld`, as in guides/Service.kt.
        val first =
            electionOfA.lead("A".encodeToByteArray()) { term ->
                println("A leads")
                println("leader is ${electionOfB.leader()?.data?.decodeToString()}")
                term.token
            }
        println("A resigned")

        electionOfB.lead("B".encodeToByteArray()) { term ->
            println("B leads")
            // A storage system can fence off a former leader by rejecting any token that is lower
            // than the highest token it has seen.
            println("token grew: ${term.token > first}")
        }
        println("done")
        clients.forEach(Client::close)
    }
