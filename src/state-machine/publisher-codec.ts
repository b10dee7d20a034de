/**
 * The binary encoding of a message's publisher, which commands, state records, message files and the feed
 * share. Added in cluster version 10. The first byte says which fields follow:
 *
 *     0                   none was recorded
 *     1  user clientId    a client
 *     2  user             a client whose id equals its user name, as is usual for devices
 *     3  name             a bridge
 *     4                   the broker
 */
import type { ByteReader } from "../base/codec/byte-reader.ts";
import type { ByteWriter } from "../base/codec/byte-writer.ts";
import { BROKER_PUBLISHER, bridgePublisher, clientPublisher, type Publisher } from "./publisher.ts";

const NONE = 0;
const CLIENT = 1;
const CLIENT_NAMED_AS_USER = 2;
const BRIDGE = 3;
const BROKER = 4;

export function writePublisher(writer: ByteWriter, publisher: Publisher | null): void {
  if (publisher === null) writer.byte(NONE);
  else if (publisher.kind === "broker") writer.byte(BROKER);
  else if (publisher.kind === "bridge") {
    writer.byte(BRIDGE);
    writer.text(publisher.name);
  } else {
    const { user, clientId } = publisher;
    writer.byte(user === clientId ? CLIENT_NAMED_AS_USER : CLIENT);
    writer.text(user);
    if (user !== clientId) writer.text(clientId);
  }
}

export function readPublisher(reader: ByteReader): Publisher | null {
  switch (reader.byte()) {
    case NONE:
      return null;
    case CLIENT:
      return clientPublisher(reader.sharedText(), reader.sharedText());
    case CLIENT_NAMED_AS_USER: {
      const user = reader.sharedText();
      return clientPublisher(user, user);
    }
    case BRIDGE:
      return bridgePublisher(reader.sharedText());
    case BROKER:
      return BROKER_PUBLISHER;
    default:
      throw reader.malformed("unknown kind of publisher");
  }
}
