import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.api.CuratorWatcher;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicLong;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderSelector;
import org.apache.curator.framework.recipes.leader.LeaderSelectorListenerAdapter;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.framework.recipes.locks.Lease;
import org.apache.curator.framework.recipes.nodes.GroupMember;
import org.apache.curator.retry.RetryOneTime;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException.BadVersionException;
import org.apache.zookeeper.data.Stat;

/**
 * The Curator side of docs/zookeeper/clients.md.
 *
 * This program must print the same output as CuratorOurs.kt.
 */
final class CuratorTheirs {
    private static final byte[] DATA = "data".getBytes();
    private static final BlockingQueue<String> seen = new LinkedBlockingQueue<>();

    /** Create a znode and its missing parents */
    static Object create(CuratorFramework client) throws Exception {
        return client.create().creatingParentsIfNeeded().forPath("/a/b", DATA);
    }

    /** Create an ephemeral sequential znode */
    static Object createEphemeral(CuratorFramework client) throws Exception {
        return client.create().withMode(CreateMode.EPHEMERAL_SEQUENTIAL).forPath("/app/w-");
    }

    /** Check whether a znode exists */
    static Object exists(CuratorFramework client) throws Exception {
        return client.checkExists().forPath("/none") != null;
    }

    /** Read a znode's data and Stat */
    static Object get(CuratorFramework client) throws Exception {
        Stat stat = new Stat();
        byte[] data = client.getData().storingStatIn(stat).forPath("/app");

        return new String(data) + " " + stat.getVersion();
    }

    /** Write only if the version matches */
    static Object setIfUnchanged(CuratorFramework client) throws Exception {
        try {
            client.setData().withVersion(7).forPath("/app", DATA);
        } catch (BadVersionException conflict) {
            return "read again";
        }

        return null;
    }

    /** List a znode's children */
    static Object getChildren(CuratorFramework client) throws Exception {
        return client.getChildren().forPath("/app");
    }

    /** Delete a znode recursively */
    static Object deleteTree(CuratorFramework client) throws Exception {
        client.delete().deletingChildrenIfNeeded().forPath("/app");

        return client.checkExists().forPath("/app") != null;
    }

    /** Run several operations atomically */
    static Object transaction(CuratorFramework client) throws Exception {
        client.transaction().forOperations(
            client.transactionOp().check().withVersion(0).forPath("/app"),
            client.transactionOp().delete().forPath("/app/one"));

        return client.getChildren().forPath("/app");
    }

    /** Set a one-shot watch */
    static Object watchOnce(CuratorFramework client) throws Exception {
        CuratorWatcher watcher = event -> seen.add(event.getPath());
        client.getData().usingWatcher(watcher).forPath("/app");

        client.setData().forPath("/app", DATA);
        return seen.poll(10, TimeUnit.SECONDS);
    }

    /** Cache a subtree */
    static Object cache(CuratorFramework client) throws Exception {
        CuratorCache cache = CuratorCache.build(client, "/app");
        cache.listenable().addListener((type, before, now) -> seen.add(type.name()));
        cache.start();

        while (cache.get("/app/one").isEmpty()) {
            seen.poll(10, TimeUnit.SECONDS);
        }
        String one = new String(cache.get("/app/one").get().getData());
        cache.close();
        return one;
    }

    /** Hold a lock */
    static Object lock(CuratorFramework client) throws Exception {
        InterProcessMutex lock = new InterProcessMutex(client, "/lock");
        lock.acquire();
        try {
            work();
        } finally {
            lock.release();
        }

        return seen.poll();
    }

    /** Wait up to ten seconds for a lock */
    static Object lockInTime(CuratorFramework client) throws Exception {
        return new InterProcessMutex(client, "/lock").acquire(10, TimeUnit.SECONDS);
    }

    /** Hold a read lock */
    static Object readLock(CuratorFramework client) throws Exception {
        InterProcessMutex lock = new InterProcessReadWriteLock(client, "/lock").readLock();
        lock.acquire();
        try {
            work();
        } finally {
            lock.release();
        }

        return seen.poll();
    }

    /** Use a semaphore with three permits */
    static Object semaphore(CuratorFramework client) throws Exception {
        InterProcessSemaphoreV2 pool = new InterProcessSemaphoreV2(client, "/pool", 3);
        Lease lease = pool.acquire();
        try {
            work();
        } finally {
            pool.returnLease(lease);
        }

        return seen.poll();
    }

    /** Run code as the leader */
    static Object lead(CuratorFramework client) throws Exception {
        try (LeaderLatch latch = new LeaderLatch(client, "/leader", "me")) {
            latch.start();
            latch.await();
            work();
        }

        return seen.poll();
    }

    /** Lead again after each term */
    static Object leadRepeatedly(CuratorFramework client) throws Exception {
        var selector = new LeaderSelector(client, "/leader", new LeaderSelectorListenerAdapter() {
            public void takeLeadership(CuratorFramework leader) { work(); }
        });
        selector.autoRequeue();
        selector.start();

        try (selector) {
            return List.of(seen.take(), seen.take());
        }
    }

    /** Add to a counter */
    static Object count(CuratorFramework client) throws Exception {
        DistributedAtomicLong counter =
            new DistributedAtomicLong(client, "/count", new RetryOneTime(10));
        long now = counter.add(2L).postValue();

        return now;
    }

    /** Join a group and list its members */
    static Object group(CuratorFramework client) throws Exception {
        GroupMember me = new GroupMember(client, "/members", "me");
        me.start();
        Set<String> names = me.getCurrentMembers().keySet();

        me.close();
        return names;
    }

    private static void work() {
        seen.add("worked");
    }

    interface Row {
        Object run(CuratorFramework client) throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, Row> rows = new LinkedHashMap<>();
        rows.put("create", CuratorTheirs::create);
        rows.put("createEphemeral", CuratorTheirs::createEphemeral);
        rows.put("exists", CuratorTheirs::exists);
        rows.put("get", CuratorTheirs::get);
        rows.put("setIfUnchanged", CuratorTheirs::setIfUnchanged);
        rows.put("getChildren", CuratorTheirs::getChildren);
        rows.put("deleteTree", CuratorTheirs::deleteTree);
        rows.put("transaction", CuratorTheirs::transaction);
        rows.put("watchOnce", CuratorTheirs::watchOnce);
        rows.put("cache", CuratorTheirs::cache);
        rows.put("lock", CuratorTheirs::lock);
        rows.put("lockInTime", CuratorTheirs::lockInTime);
        rows.put("readLock", CuratorTheirs::readLock);
        rows.put("semaphore", CuratorTheirs::semaphore);
        rows.put("lead", CuratorTheirs::lead);
        rows.put("leadRepeatedly", CuratorTheirs::leadRepeatedly);
        rows.put("count", CuratorTheirs::count);
        rows.put("group", CuratorTheirs::group);
        for (Map.Entry<String, Row> row : rows.entrySet()) {
            try (CuratorFramework client =
                CuratorFrameworkFactory.newClient(arguments[0], new RetryOneTime(1000))) {
                client.start();
                for (String name : client.getChildren().forPath("/")) {
                    if (!name.equals("zookeeper")) {
                        client.delete().deletingChildrenIfNeeded().forPath("/" + name);
                    }
                }
                client.create().forPath("/app", "on".getBytes());
                client.create().forPath("/app/one", "1".getBytes());
                System.out.println(row.getKey() + ": " + row.getValue().run(client));
                seen.clear();
            }
        }
    }
}
