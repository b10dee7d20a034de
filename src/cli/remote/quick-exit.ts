/**
 * The HTTP parser of Node's `fetch` is WebAssembly. V8 begins to optimise it during the first request, and the exit waits for that: 150 ms,
 * which is more than a third of a short command. With this budget V8 optimises it only for a command that reads much.
 */
import { setFlagsFromString } from "node:v8";

/** Ten times V8's own, in bytes of executed code. */
const TIERING_BUDGET = 20_000_000;

let isSet = false;

/** Call after the first use of `Headers`, which loads `fetch`: once a flag has changed, Node loads its own modules more slowly. */
export function optimiseFetchLater(): void {
  if (!isSet) setFlagsFromString(`--wasm-tiering-budget=${TIERING_BUDGET}`);
  isSet = true;
}
