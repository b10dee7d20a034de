/**
 * A read ends at the position at which it began. Until it is done, retention may remove all its messages to make room for newer
 * ones, most of all on an edge whose member is ahead. The reader would then be told that a topic is empty which never was.
 */
import type { Broker } from "../../../replica/broker.js";
import type { End } from "./before.js";
import type { Source } from "./source.js";

export interface Reading<Result> {
  readonly source: Source;
  readonly end: End | null;
  read(source: Source): Promise<Result>;
  /** Whether the result has neither messages nor a word of a gap. */
  isEmpty(result: Result): boolean;
}

/** Reads once more if nothing was found, and the range has got new messages meanwhile. Rounds of retention are seconds apart. */
export async function readAgainIfOvertaken<Result>(
  broker: Pick<Broker, "head" | "dateMs">,
  { source, end, read, isEmpty }: Reading<Result>,
): Promise<Result> {
  const result = await read(source);
  const isOpen = end === null || (end.through > source.head && end.beforeMs > broker.dateMs());
  if (!isOpen || !isEmpty(result) || broker.head === source.head) return result;
  const newer = await source.read(source.head, 1, broker.head);
  return newer.messages.length === 0 && newer.trimmedThrough === 0 ? result : read(source.renewed());
}
