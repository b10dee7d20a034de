/** Types and helpers for reading the HTTP server's responses. */
import { expect } from "vitest";

/** A message in a history response. */
export interface RecordAnswer {
  readonly id: string;
  readonly topic: string;
  readonly offset: number;
  readonly timestamp: number;
  readonly payload: string;
}

/** The fields of all response bodies, merged into one type. */
export interface Answer extends RecordAnswer {
  readonly name: string;
  readonly code: string;
  readonly detail: string;
  readonly count: number;
  readonly next: string | null;
  readonly retention: object;
  readonly topics: readonly { readonly name: string }[];
  readonly messages: readonly RecordAnswer[];
  readonly clients: readonly { readonly id: string }[];
  readonly clientId: string;
  readonly sessions: readonly { readonly clientId: string }[];
}

/** Parses a response's JSON body. */
export async function jsonOf(response: Response): Promise<Answer> {
  return (await response.json()) as Answer;
}

/** Asserts that a response is a problem document with this status and error code. */
export async function expectProblem(response: Response, status: number, code: string): Promise<void> {
  expect(response.headers.get("content-type")).toBe("application/problem+json");
  expect({ status: response.status, code: (await jsonOf(response)).code }).toEqual({ status, code });
}
