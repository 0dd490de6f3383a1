// request-export.mjs
import { exportPages } from "./exports.mjs";

const job = await exportPages.submit(Number(process.argv[2] ?? 1));
console.log(await job.result());
