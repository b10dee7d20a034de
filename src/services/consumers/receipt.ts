/**
 * Formats and parses receipts, the tokens with which clients acknowledge pulled messages:
 * `<stream tag>.<consumer>.<job>.<lease>`.
 *
 * The last three parts are numbers, which may be reused after a backup is restored. The stream tag is a
 * random id that changes on a restore, so an old receipt cannot acknowledge the wrong message.
 */
import { JangadaError } from "../../base/errors.ts";
import type { Lease } from "../../state-machine/effects.ts";

export interface Receipt extends Pick<Lease, "number" | "lease"> {
  readonly tag: string;
  readonly consumer: number;
}

const PATTERN = /^([a-z0-9]{4})\.(\d{1,15})\.(\d{1,15})\.(\d{1,15})$/;

export function formatReceipt(tag: string, consumer: number, { number, lease }: Lease): string {
  return `${tag}.${consumer}.${number}.${lease}`;
}

/** Parses a receipt. Throws `invalid_request` if it is malformed. */
export function parseReceipt(text: string): Receipt {
  const parts = PATTERN.exec(text);
  if (parts === null) {
    const detail = `${JSON.stringify(text.slice(0, 80))} is not a receipt: send the "receipt" of a pulled message as it came`;
    throw new JangadaError("invalid_request", detail);
  }
  return {
    tag: parts[1] ?? "",
    consumer: Number(parts[2]),
    number: Number(parts[3]),
    lease: Number(parts[4]),
  };
}
