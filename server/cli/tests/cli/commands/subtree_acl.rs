//! Tests of `acl -R` on a tree in which another client creates znodes.

use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use pinfold_client::{Acl, Client, CreateMode, Options, Perms};
use pinfold_proto::OpCode;
use pinfold_server::Server;
use pinfold_state::acl::digest_id;
use pinfold_testkit::wire::Connection;
use tokio::runtime::Runtime;

use super::{pinfold, server, text};

const SHOP: &str = "shop:secret";
const SUPPORT: &str = "support:secret";

fn grant(credentials: &str) -> Acl {
    Acl::new(Perms::ALL, "digest", digest_id(credentials))
}

/// A server on which the shop and its support share `/shop` and `/shop/orders`.
struct Shop {
    client: Client,
    runtime: Runtime,
    server: Server,
}

impl Shop {
    fn start() -> Shop {
        let (server, runtime) = (server(), Runtime::new().unwrap());
        let auth = vec![("digest".to_owned(), SHOP.into())];
        let options = Options { auth, ..Options::new(server.address()) };
        let shop =
            Shop { client: runtime.block_on(Client::connect(options)).unwrap(), runtime, server };
        shop.create_with("/shop", &[grant(SHOP), grant(SUPPORT)]);
        shop.create("/shop/orders");
        shop
    }

    /// Creates a znode that inherits its ACL.
    fn create(&self, path: &str) {
        self.create_with(path, &Acl::client_default());
    }

    fn create_with(&self, path: &str, acl: &[Acl]) {
        self.runtime.block_on(self.client.create(path, "", CreateMode::Persistent, acl)).unwrap();
    }

    fn acl(&self, path: &str) -> Vec<Acl> {
        self.runtime.block_on(self.client.get_acl(path)).unwrap().0
    }

    /// Gives `/shop` to `owner` alone, and returns the command's standard error. `before` is called
    /// with each request's opcode, before the server receives that request.
    fn give_to(&self, owner: &str, mut before: impl FnMut(OpCode)) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let acl = format!("digest:{}:cdrwa", digest_id(owner));
        let mut command = pinfold(&self.server, &["acl", "-R", "/shop", &acl]);
        command.env("PINFOLD_HOSTS", listener.local_addr().unwrap().to_string());
        command.env("PINFOLD_AUTH", format!("digest:{SHOP}"));
        let address = self.server.address();
        let output = std::thread::scope(|scope| {
            let command = scope.spawn(|| command.output().unwrap());
            let front = listener.accept().unwrap().0;
            let back = TcpStream::connect(address).unwrap();
            let mut replies = (back.try_clone().unwrap(), front.try_clone().unwrap());
            scope.spawn(move || std::io::copy(&mut replies.0, &mut replies.1));
            let [mut front, mut back] =
                [front, back].map(|end| Connection::of(end, Duration::from_secs(60)).unwrap());
            back.send_frame(&front.frame().unwrap()).unwrap();
            while let Ok(request) = front.frame() {
                let op = i32::from_be_bytes(request[4..8].try_into().unwrap());
                before(OpCode::from_i32(op).unwrap());
                back.send_frame(&request).unwrap();
            }
            back.finish();
            command.join().unwrap()
        });
        assert!(output.status.success(), "{output:?}");
        text(&output.stderr).to_owned()
    }
}

#[test]
fn quiet_tree_is_listed_once_and_handed_over_in_silence() {
    let shop = Shop::start();
    let mut requests = Vec::new();
    assert_eq!(shop.give_to(SUPPORT, |op| requests.push(op)), "");
    let requests = requests.into_iter().skip_while(|op| *op != OpCode::Sync);
    let requests = requests.filter(|op| ![OpCode::Ping, OpCode::CloseSession].contains(op));
    let (list, set) = (OpCode::GetChildren2, OpCode::SetAcl);
    assert_eq!(Vec::from_iter(requests), [OpCode::Sync, list, list, set, set]);
}

#[test]
fn znodes_that_inherit_the_old_acl_during_the_command_get_the_new_one() {
    let shop = Shop::start();
    // The first two writes are those of the listed znodes, and the third is that of order 1.
    let created: [&[&str]; 3] = [
        &["/shop/orders/1", "/shop/orders/1/card"],
        &["/shop/orders/2"],
        &["/shop/orders/1/card/number", "/shop/orders/1/address"],
    ];
    let mut steps = created.into_iter();
    let stderr = shop.give_to(SHOP, |op| {
        if op == OpCode::SetAcl {
            steps.next().unwrap_or_default().iter().for_each(|path| shop.create(path));
        }
    });
    assert_eq!(stderr, "");
    for path in created.concat() {
        assert_eq!(shop.acl(path), [grant(SHOP)], "{path}");
    }
}

#[test]
fn writer_that_never_pauses_does_not_prolong_the_command() {
    let shop = Shop::start();
    let mut orders = Vec::new();
    shop.give_to(SHOP, |_| {
        assert!(orders.len() < 100, "the command does not end");
        orders.push(format!("/shop/orders/{}", orders.len()));
        shop.create(orders.last().unwrap());
    });
    for path in orders {
        assert_eq!(shop.acl(&path), [grant(SHOP)], "{path}");
    }
}

#[test]
fn znode_that_is_created_after_its_parent_has_changed_keeps_its_own_acl() {
    let shop = Shop::start();
    let mut has_set = false;
    let mut late = Some("/shop/public");
    shop.give_to(SHOP, |op| match op {
        OpCode::SetAcl if !std::mem::replace(&mut has_set, true) => shop.create("/shop/missed"),
        OpCode::GetChildren2 if has_set && let Some(path) = late.take() => {
            shop.create_with(path, &Acl::open_unsafe());
        }
        _ => {}
    });
    assert_eq!(shop.acl("/shop/missed"), [grant(SHOP)]);
    assert_eq!(shop.acl("/shop/public"), Acl::open_unsafe());
}

#[test]
fn command_warns_if_it_cannot_list_a_changed_znode() {
    let shop = Shop::start();
    let mut missed = Some("/shop/orders/1");
    let stderr = shop.give_to(SUPPORT, |op| {
        if let Some(path) = missed.take_if(|_| op == OpCode::SetAcl) {
            shop.create(path);
        }
    });
    assert!(stderr.contains("list /shop/orders,") && stderr.contains("super user"), "{stderr}");
}
