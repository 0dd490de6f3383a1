// Submits a job for each order, and runs it with an injected provider.
import { Controller, Injectable, Module, Param, Post } from "@nestjs/common";
import { Jobs, JobsModule } from "./jobs.mjs";
import { Mailer } from "./mailer.mjs";

// [readme
@Injectable()
export class Receipts {
  readonly send;

  constructor(jobs: Jobs, mailer: Mailer) {
    this.send = jobs.task("sendReceipt", (order: string) => mailer.send(`receipt for ${order}`));
  }
}

@Controller("orders")
export class OrdersController {
  constructor(private readonly receipts: Receipts) {}

  @Post(":order")
  async place(@Param("order") order: string) {
    const job = await this.receipts.send.submit(order);
    return { job: job.id };
  }
}

@Module({ imports: [JobsModule], providers: [Mailer, Receipts], controllers: [OrdersController] })
export class ShopModule {}
// readme]
