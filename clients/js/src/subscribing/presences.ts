/** Reads who is online from the retained messages of presence topics. */

import { type MessageRecord, type Publisher, TopicMessage } from "../messages/message.ts";

export interface Presence {
  readonly topic: string;
  /**
   * The authenticated user who published the entry. It is empty for an anonymous client. Without the option
   * `publisher`, it is also empty if neither the topic nor the payload's `user` has that user's name.
   */
  readonly user: string;
  /**
   * Set if `user` is only what the payload says. Either no publisher was recorded, or somebody else, such as a
   * back end, wrote the entry to a topic whose last level is that name.
   */
  readonly isUnverified?: true;
  /** Who published the entry. It is present only with the option `publisher`. */
  readonly publisher?: Publisher | null;
  readonly since: Date;
  /**
   * The data that the online client passed in its subscription's `info` option. If a device announced itself
   * by publishing its own retained message, this is that message's payload as text.
   */
  readonly info: string | null;
}

export function presenceIn(record: MessageRecord): Presence {
  const message = new TopicMessage(record);
  const { topic, publisher, publishedAt } = message;
  const text = message.text();
  const { user: claimed, since, info } = announcementIn(text) ?? { user: "", since: publishedAt, info: text };
  const verified = publisher ? (publisher.user ?? "") : record.presenceUser;
  // A back end may write an entry for a user. With the grant `%u`, no other user can write to that topic.
  const isOnBehalf = verified === "" && topic.split("/").at(-1) === claimed;
  const isClaimUsed = verified === undefined || isOnBehalf;
  return {
    topic,
    user: isClaimUsed ? claimed : verified,
    since,
    info,
    ...(isClaimUsed && claimed !== "" && { isUnverified: true }),
    ...(publisher !== undefined && { publisher }),
  };
}

/** Parses a payload in the format of the broker's announcements. A client may publish any other text too. */
function announcementIn(text: string): Pick<Presence, "user" | "since" | "info"> | undefined {
  try {
    const { user, since, info }: Readonly<Record<string, unknown>> = JSON.parse(text);
    const date = new Date(typeof since === "number" ? since : Number.NaN);
    if (typeof user !== "string" || Number.isNaN(date.getTime())) return undefined;
    return typeof info === "string" || info === null ? { user, since: date, info } : undefined;
  } catch {
    return undefined;
  }
}
