/** Loaded into the broker of past.js. Its clocks begin `?agoMs=` in the past, and each message from the parent brings them nearer. */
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
