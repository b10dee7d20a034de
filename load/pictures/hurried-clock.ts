/** A fake clock that a node loads with `--import`. It starts `?spanMs=` in the past. Each input line says how many ms it has advanced. */
import { createInterface } from "node:readline";

const spanMs = Number(new URL(import.meta.url).searchParams.get("spanMs"));
const [wallMs, monotonicMs] = [Date.now, performance.now.bind(performance)];
let passedMs = 0;

Date.now = () => wallMs() - spanMs + passedMs;
performance.now = () => monotonicMs() + passedMs;
createInterface(process.stdin).on("line", (line) => {
  passedMs = Number(line);
  console.log(`hurried by ${passedMs}`);
});
