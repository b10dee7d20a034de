/**
 * The entry point of the password hashing thread. It returns a digest for each job, in order, and exits on
 * error.
 */
import { parentPort } from "node:worker_threads";
import { argon2id } from "hash-wasm";
import { type HashParameters, nativeDigest } from "./passwords.js";

export interface HashJob {
  readonly recipe: HashParameters;
  readonly password: Uint8Array;
}

async function digestOf({ recipe, password }: HashJob): Promise<Uint8Array> {
  if (recipe.scheme !== "argon2id") return nativeDigest(recipe, password);
  return await argon2id({
    password,
    salt: recipe.salt,
    memorySize: recipe.kib,
    iterations: recipe.passes,
    parallelism: recipe.lanes,
    hashLength: recipe.digestBytes,
    outputType: "binary",
  });
}

let previous: Promise<void> = Promise.resolve();
parentPort?.on("message", (job: HashJob) => {
  previous = previous.then(async () => parentPort?.postMessage(await digestOf(job)));
});
