/** Tests how many sockets a process may open, after it has reserved file descriptors for its own files. */
import { describe, expect, it } from "vitest";
import { cachedSegmentsWithin, openFilesMax, socketsWithin } from "../../../src/base/runtime/open-files.ts";

const LIMITS = `Limit                     Soft Limit           Hard Limit           Units
Max cpu time              unlimited            unlimited            seconds
Max open files            1024                 524288               files
`;

describe("the open files limit", () => {
  it.each([
    ["the soft limit if that is a number", LIMITS, 1_024],
    [
      "infinite if the soft limit is unlimited",
      LIMITS.replace("1024  ", "unlimited"),
      Number.POSITIVE_INFINITY,
    ],
    ["infinite if the limits cannot be parsed", "?", Number.POSITIVE_INFINITY],
  ])("is %s", (_what, text, files) => {
    expect(openFilesMax(() => text)).toBe(files);
  });

  it("is infinite if the limits cannot be read", () => {
    const fails = (): string => {
      throw new Error("ENOENT");
    };
    expect(openFilesMax(fails)).toBe(Number.POSITIVE_INFINITY);
  });
});

describe("the socket limit", () => {
  const needs = { snapshotLogBytes: 200, logSegmentBytes: 100 };

  it.each([
    [1_024, 34, 12],
    [8_192, 64, 24],
    [65_536, 128, 48],
  ])("of %i files reserves %i for segments, of which %i segments stay open", (filesMax, files, cached) => {
    expect(socketsWithin(filesMax, needs)).toBe(filesMax - 64 - files - 18);
    expect(cachedSegmentsWithin(filesMax)).toBe(cached);
  });

  it("is at least 16, and infinite without an open files limit", () => {
    expect(socketsWithin(60, needs)).toBe(16);
    expect(socketsWithin(Number.POSITIVE_INFINITY, needs)).toBe(Number.POSITIVE_INFINITY);
  });
});
