package pinfold

import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.params.ParameterizedTest
import org.junit.jupiter.params.provider.CsvSource
import java.io.ByteArrayOutputStream
import java.io.File
import java.io.PrintStream

/** Runs each program in `examples/` and compares its output with `expected.txt`. */
class ExamplesTest {
    @ParameterizedTest
    @CsvSource(
        "01-hello, HelloKt",
        "02-watch, WatchKt",
        "03-leader-election, LeaderElectionKt",
        "04-task-queue, TaskQueueKt",
        "05-master-worker, MasterWorkerKt",
        "06-partitions, PartitionsKt",
    )
    fun `an example prints the expected output`(
        example: String,
        program: String,
    ) {
        val console = System.out
        val printed = ByteArrayOutputStream()
        System.setOut(PrintStream(printed))
        try {
            val main = Class.forName(program).getMethod("main", Array<String>::class.java)
            main.invoke(null, emptyArray<String>())
        } finally {
            System.setOut(console)
        }
        assertEquals(File("../examples/$example/expected.txt").readText(), printed.toString())
    }
}
