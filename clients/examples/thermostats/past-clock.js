/**
 * A fake clock, preloaded into the broker process that generates the example's history. The clock starts
 * `?agoMs=` milliseconds behind real time, and each message from the parent process moves it forward.
 */
const firstAgoMs = Number(new URL(import.meta.url).searchParams.get("agoMs"));
const wallMs = Date.now;
const monotonicMs = performance.now.bind(performance);
let agoMs = firstAgoMs;

Date.now = () => wallMs() - agoMs;
performance.now = () => monotonicMs() + firstAgoMs - agoMs;
process.on("message", (message) => {
  agoMs = Number(message);
  process.send?.("moved");
});
process.on("disconnect", () => process.exit());
process.channel?.unref();
