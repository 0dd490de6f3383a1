import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.Watcher.Event.EventType;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.client.ConnectStringParser;
import org.apache.zookeeper.client.HostProvider;
import org.apache.zookeeper.client.ZKClientConfig;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.ClientInfo;
import org.apache.zookeeper.data.Id;
import org.apache.zookeeper.data.Stat;

/**
 * Prints the identities of ZooKeeper's Java client for each TLS and SASL login method, and the
 * events that it receives for private znodes when it restores its watches.
 *
 * <p>Usage: {@code java SecuredStory.java PLAIN_ADDRESS TLS_ADDRESS STORES_DIRECTORY}
 */
public class SecuredStory {
    public static void main(String[] args) throws Exception {
        String plain = args[0], secure = args[1], stores = args[2];
        printIdentities("plain", plain, null, null, stores);
        printIdentities("plain, bob", plain, "Bob", null, stores);
        printIdentities("plain, root", plain, "Root", null, stores);
        printIdentities("plain, wrong", plain, "Wrong", null, stores);
        printIdentities("tls", secure, null, "", stores);
        printIdentities("tls, certificate", secure, null, "client.jks", stores);
        printIdentities("tls, certificate, bob", secure, "Bob", "client.p12", stores);
        printMissedEvents("digest", plain, null, null, stores);
        printMissedEvents("sasl", plain, "Bob", null, stores);
        printMissedEvents("sasl-over-tls", secure, "Bob", "", stores);
        System.exit(0);
    }

    static ZKClientConfig config(String login, String keys, String stores) {
        ZKClientConfig config = new ZKClientConfig();
        config.setProperty("zookeeper.fips-mode", "false");
        config.setProperty(ZKClientConfig.ENABLE_CLIENT_SASL_KEY, String.valueOf(login != null));
        if (login != null) {
            config.setProperty(ZKClientConfig.LOGIN_CONTEXT_NAME_KEY, login);
        }
        if (keys != null) {
            config.setProperty(ZKClientConfig.SECURE_CLIENT, "true");
            config.setProperty(
                    ZKClientConfig.ZOOKEEPER_CLIENT_CNXN_SOCKET,
                    "org.apache.zookeeper.ClientCnxnSocketNetty");
            config.setProperty("zookeeper.ssl.trustStore.location", stores + "/trust.jks");
            config.setProperty("zookeeper.ssl.trustStore.password", "pinfold");
            if (!keys.isEmpty()) {
                config.setProperty("zookeeper.ssl.keyStore.location", stores + "/" + keys);
                config.setProperty("zookeeper.ssl.keyStore.password", "pinfold");
            }
        }
        return config;
    }

    static void printIdentities(String name, String hosts, String login, String keys, String stores)
            throws Exception {
        ZKClientConfig config = config(login, keys, stores);
        KeeperState awaited = login == null ? KeeperState.SyncConnected : KeeperState.SaslAuthenticated;
        CountDownLatch ready = new CountDownLatch(1);
        ZooKeeper client = new ZooKeeper(hosts, 20000, event -> {
            if (event.getState() == awaited || event.getState() == KeeperState.AuthFailed) {
                ready.countDown();
            }
        }, config);
        ready.await();
        String result;
        try {
            List<String> names = new ArrayList<>();
            List<ClientInfo> identities = client.whoAmI();
            if (identities == null) {
                throw new KeeperException.AuthFailedException();
            }
            for (ClientInfo info : identities) {
                names.add(info.getAuthScheme() + ":" + info.getUser());
            }
            Collections.sort(names);
            result = String.join(" | ", names) + " -> " + creatorAcl(client);
        } catch (KeeperException error) {
            result = error.code().name();
        }
        System.out.println(name + ": " + result);
        client.close();
    }

    /** Creates a znode with an `auth` ACL and returns the entries that the ACL expands to. */
    static String creatorAcl(ZooKeeper client) throws Exception {
        try {
            client.create("/own", new byte[0], ZooDefs.Ids.CREATOR_ALL_ACL, CreateMode.EPHEMERAL);
        } catch (KeeperException error) {
            return error.code().name();
        }
        List<String> ids = new ArrayList<>();
        for (ACL acl : client.getACL("/own", new Stat())) {
            ids.add(acl.getId().getScheme() + ":" + acl.getId().getId());
        }
        Collections.sort(ids);
        return String.join(" | ", ids);
    }

    /**
     * Changes private znodes while their watcher is disconnected, and prints the events that it
     * receives afterwards. Without a SASL login, the clients use digest credentials.
     */
    static void printMissedEvents(
            String name, String hosts, String login, String keys, String stores) throws Exception {
        ZKClientConfig config = config(login, keys, stores);
        Semaphore disconnected = new Semaphore(0), connected = new Semaphore(0);
        List<String> events = Collections.synchronizedList(new ArrayList<>());
        Watcher watcher = event -> {
            if (event.getType() != EventType.None) {
                events.add(event.getType() + " " + event.getPath());
            } else if (event.getState() == KeeperState.Disconnected) {
                disconnected.release();
            } else if (event.getState() == KeeperState.SyncConnected) {
                connected.release();
            }
        };
        GatedHost host = new GatedHost(hosts);
        ZooKeeper client = new ZooKeeper(hosts, 60000, watcher, false, host, config);
        ZooKeeper writer = new ZooKeeper(hosts, 60000, event -> {}, config);
        if (login == null) {
            client.addAuthInfo("digest", "ann:secret".getBytes());
            writer.addAuthInfo("digest", "ann:secret".getBytes());
        }

        String root = "/" + name;
        for (String path : List.of(root, root + "/set", root + "/gone", root + "/hidden")) {
            writer.create(path, null, ZooDefs.Ids.CREATOR_ALL_ACL, CreateMode.PERSISTENT);
        }
        for (String child : List.of("/set", "/gone", "/hidden", "/new")) {
            client.exists(root + child, true);
        }
        client.getChildren(root, true);
        await(connected);
        client.updateServerList(hosts);
        await(disconnected);

        writer.setData(root + "/set", null, -1);
        writer.delete(root + "/gone", -1);
        writer.create(root + "/new", null, ZooDefs.Ids.CREATOR_ALL_ACL, CreateMode.PERSISTENT);
        writer.setData(root + "/hidden", null, -1);
        List<ACL> foreign = new ArrayList<>();
        foreign.add(new ACL(ZooDefs.Perms.ALL, new Id("sasl", "eve")));
        writer.setACL(root + "/hidden", foreign, -1);

        host.attempts.release();
        await(connected);
        // The callback runs after the events that the server sent before its reply.
        Semaphore synced = new Semaphore(0);
        client.sync("/", (code, path, context) -> synced.release(), null);
        await(synced);
        Collections.sort(events);
        System.out.println("restored watches: " + String.join(" | ", events));
        client.close();
        writer.close();
    }

    static void await(Semaphore signal) throws InterruptedException {
        if (!signal.tryAcquire(60, TimeUnit.SECONDS)) {
            throw new IllegalStateException("the client's event did not arrive within 60 s");
        }
    }

    /** Provides one server, and makes each connection attempt but the first wait for a permit. */
    static class GatedHost implements HostProvider {
        final Semaphore attempts = new Semaphore(1);
        final InetSocketAddress address;

        GatedHost(String hosts) {
            InetSocketAddress parsed = new ConnectStringParser(hosts).getServerAddresses().get(0);
            address = new InetSocketAddress(parsed.getHostString(), parsed.getPort());
        }

        @Override
        public int size() {
            return 1;
        }

        @Override
        public InetSocketAddress next(long spinDelay) {
            attempts.acquireUninterruptibly();
            return address;
        }

        @Override
        public void onConnected() {}

        /** Returns true, which makes the client close its connection. */
        @Override
        public boolean updateServerList(
                Collection<InetSocketAddress> servers, InetSocketAddress current) {
            return true;
        }
    }
}
