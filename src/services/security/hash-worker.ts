/**
 * The entry point of the password hashing thread. It returns a digest for each job, in order, and exits on
 * error. Its `workerData` is the path of Argon2's binary.
 */
import { parentPort, workerData } from "node:worker_threads";
import type * as Argon2 from "@node-rs/argon2";
import { type HashParameters, nativeDigest } from "./passwords.ts";

export interface HashJob {
  readonly recipe: HashParameters;
  readonly password: Uint8Array;
}

/** The library declares these as constant enums, which a file that is compiled alone cannot read. */
const ARGON2ID: Argon2.Algorithm.Argon2id = 2;
const VERSION_19: Argon2.Version.V0x13 = 1;

// Unlike `require`, `dlopen` does not look for the file, which an upgrade may have removed.
const binary = { exports: {} as typeof Argon2 };
process.dlopen(binary, workerData);

function digestOf({ recipe, password }: HashJob): Uint8Array {
  if (recipe.scheme !== "argon2id") return nativeDigest(recipe, password);
  // The asynchronous function would run in Node's thread pool, which writes the Raft log.
  return binary.exports.hashRawSync(password, {
    algorithm: ARGON2ID,
    version: VERSION_19,
    salt: recipe.salt,
    memoryCost: recipe.kib,
    timeCost: recipe.passes,
    parallelism: recipe.lanes,
    outputLen: recipe.digestBytes,
  });
}

parentPort?.on("message", (job: HashJob) => parentPort?.postMessage(digestOf(job)));
