import { drizzle } from "drizzle-orm/node-postgres";
import { integer, pgTable, text } from "drizzle-orm/pg-core";
import pg from "pg";
import { App } from "pinfold";

export const orders = pgTable("orders", {
  id: integer().primaryKey(),
  email: text().notNull(),
});

// [readme outbox
export const pool = new pg.Pool();
export const app = new App("/shop");
export const outbox = app.outbox(pool);

export const sendReceipt = app.task("send_receipt", async (orderId: number) => {
  console.log(`sending the receipt for order ${orderId}`);
});

export async function placeOrder(id: number, email: string): Promise<void> {
  const client = await pool.connect();
  try {
    await drizzle(client).transaction(async (tx) => {
      await sendReceipt.submitIn(client, id);
      await tx.insert(orders).values({ id, email });
    });
  } finally {
    client.release();
  }
}
// readme]
