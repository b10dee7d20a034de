/** The entry point of the password hashing thread. It returns a digest for each job, in order, and exits on error. */
import { parentPort } from "node:worker_threads";
import { digestOf, type HashParameters } from "./passwords.ts";

export interface HashJob {
  readonly recipe: HashParameters;
  readonly password: Uint8Array;
}

parentPort?.on("message", ({ recipe, password }: HashJob) =>
  parentPort?.postMessage(digestOf(recipe, password)),
);
