// Stands for any provider that holds a connection.
import { Injectable, type OnModuleDestroy } from "@nestjs/common";

@Injectable()
export class Mailer implements OnModuleDestroy {
  async send(text: string): Promise<string> {
    return `sent: ${text}`;
  }

  onModuleDestroy() {
    console.log("the mailer has disconnected");
  }
}
