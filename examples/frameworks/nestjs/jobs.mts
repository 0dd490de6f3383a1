// jobs.mts
import { Injectable, Module, type OnApplicationShutdown } from "@nestjs/common";
import { App } from "pinfold";

@Injectable()
export class Jobs extends App implements OnApplicationShutdown {
  constructor() {
    super("/shop");
  }

  onApplicationShutdown() {
    return this.close();
  }
}

@Module({ providers: [Jobs], exports: [Jobs] })
export class JobsModule {}
