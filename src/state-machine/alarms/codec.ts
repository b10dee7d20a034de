/**
 * Encodes the commands that manage alarm rules, for the Raft log. Each row lists the fields that follow a
 * command's type code, and `count [x]...` is a list preceded by its length.
 *
 *     set      name filter count [where]... when until forMs
 *     watch    name revision troubleMs count [topic position sinceMs countedFromMs verdict value]... isLast
 *     remove   name
 *     mute     name forMs
 *     forget   name topic
 *     restart  count [user]...
 *
 * `name` is the alarm rule's name. `watch` starts monitoring existing topics, and `forget` stops monitoring
 * one. `restart` restarts the timers that detect silent topics. commands.ts describes the fields.
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { CommandCodec } from "../../base/codec/command-codec.ts";
import {
  ALARM_VERDICTS,
  type AlarmSettings,
  type ForgetTopicCommand,
  type MuteAlarmCommand,
  type RemoveAlarmCommand,
  type RestartSilencesCommand,
  type SetAlarmCommand,
  type WatchTopicsCommand,
} from "./commands.ts";

const FIRST_BYTE = 0x88;

export function writeAlarmSettings(writer: ByteWriter, settings: AlarmSettings): void {
  writer.text(settings.filter);
  writer.texts(settings.where);
  writer.text(settings.when);
  writer.text(settings.until);
  writer.varint(settings.forMs);
}

export function readAlarmSettings(reader: ByteReader): AlarmSettings {
  return {
    filter: reader.text(),
    where: reader.texts(),
    when: reader.text(),
    until: reader.text(),
    forMs: reader.varint(),
  };
}

export const SET_ALARM_CODEC: CommandCodec<SetAlarmCommand> = {
  code: [FIRST_BYTE, 1],
  write(writer, { name, settings }) {
    writer.text(name);
    writeAlarmSettings(writer, settings);
  },
  read: (reader) => ({ kind: "set-alarm", name: reader.text(), settings: readAlarmSettings(reader) }),
};

const IS_LAST = 1;
/** The flags are followed by each reading's `takenMs`, or 0 if it has none. Added in cluster version 10. */
const HAS_TIMES = 2;

export const WATCH_TOPICS_CODEC: CommandCodec<WatchTopicsCommand> = {
  code: [FIRST_BYTE, 2],
  write(writer, { name, revision, troubleMs, readings, isLast }) {
    writer.text(name);
    writer.varint(revision);
    writer.varint(troubleMs);
    writer.varint(readings.length);
    for (const { topic, position, sinceMs, countedFromMs, verdict, value } of readings) {
      writer.text(topic);
      writer.varint(position);
      writer.varint(sinceMs);
      writer.varint(countedFromMs);
      writer.byte(ALARM_VERDICTS.indexOf(verdict));
      writer.text(value);
    }
    const hasTimes = readings.some(({ takenMs }) => takenMs !== undefined);
    writer.byte((isLast ? IS_LAST : 0) | (hasTimes ? HAS_TIMES : 0));
    if (hasTimes) for (const { takenMs = 0 } of readings) writer.varint(takenMs);
  },
  read(reader) {
    const head = { name: reader.text(), revision: reader.varint(), troubleMs: reader.varint() };
    const untimed = reader.list(() => ({
      topic: reader.text(),
      position: reader.varint(),
      sinceMs: reader.varint(),
      countedFromMs: reader.varint(),
      verdict: reader.oneOf(ALARM_VERDICTS),
      value: reader.text(),
    }));
    const flags = reader.byte();
    if (flags > (IS_LAST | HAS_TIMES)) throw reader.malformed("unknown flags");
    const readings = untimed.map((reading) => {
      const takenMs = (flags & HAS_TIMES) === 0 ? 0 : reader.varint();
      return takenMs === 0 ? reading : { ...reading, takenMs };
    });
    return { kind: "watch-topics", ...head, readings, isLast: (flags & IS_LAST) !== 0 };
  },
};

export const REMOVE_ALARM_CODEC: CommandCodec<RemoveAlarmCommand> = {
  code: [FIRST_BYTE, 3],
  write: (writer, { name }) => writer.text(name),
  read: (reader) => ({ kind: "remove-alarm", name: reader.text() }),
};

export const MUTE_ALARM_CODEC: CommandCodec<MuteAlarmCommand> = {
  code: [FIRST_BYTE, 4],
  write(writer, { name, forMs }) {
    writer.text(name);
    writer.varint(forMs);
  },
  read: (reader) => ({ kind: "mute-alarm", name: reader.text(), forMs: reader.varint() }),
};

export const FORGET_TOPIC_CODEC: CommandCodec<ForgetTopicCommand> = {
  code: [FIRST_BYTE, 5],
  write(writer, { name, topic }) {
    writer.text(name);
    writer.text(topic);
  },
  read: (reader) => ({ kind: "forget-topic", name: reader.text(), topic: reader.text() }),
};

export const RESTART_SILENCES_CODEC: CommandCodec<RestartSilencesCommand> = {
  code: [FIRST_BYTE, 6],
  write: (writer, { users }) => writer.texts(users),
  read: (reader) => ({ kind: "restart-silences", users: reader.texts() }),
};
