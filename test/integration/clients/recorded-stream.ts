import { onTestFinished } from "vitest";
import { type FollowOptions, followStream, type StreamUrl } from "../../../clients/js/src/follow-stream.ts";

/** Follows a stream until the test ends, and records its messages, its connection states and how it ended. */
export function follow(url: StreamUrl, options: FollowOptions = {}) {
  const texts: string[] = [];
  const states: string[] = [];
  const outcome = new Promise<unknown>((resolve) => {
    const followed = followStream(url, {
      onMessage: ({ data }) => texts.push(data),
      onConnection: (it) => states.push(it.state === "open" ? "open" : it.code),
      onEnd: () => resolve("end"),
      onError: resolve,
      ...options,
    });
    onTestFinished(followed.close);
  });
  return { texts, states, outcome };
}
