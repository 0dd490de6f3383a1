import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.retry.RetryForever;

/**
 * Downgrades a write lock to a read lock while another client waits for the lock.
 *
 * <p>The argument is the server address. The program reports its steps by creating the znodes
 * "/writing" and "/reading", and continues when the test has created "/downgrade" and "/release".
 */
public final class CuratorDowngrade {
    private static CuratorFramework client;

    public static void main(String[] arguments) throws Exception {
        client = CuratorFrameworkFactory.newClient(arguments[0], new RetryForever(50));
        client.start();
        InterProcessReadWriteLock lock = new InterProcessReadWriteLock(client, "/lock");

        lock.writeLock().acquire();
        client.create().forPath("/writing");
        waitFor("/downgrade");

        lock.readLock().acquire();
        lock.writeLock().release();
        client.create().forPath("/reading");
        waitFor("/release");

        lock.readLock().release();
        client.close();
    }

    private static void waitFor(String path) throws Exception {
        while (client.checkExists().forPath(path) == null) {
            Thread.sleep(5);
        }
    }
}
