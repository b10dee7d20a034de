export { connectMqtt, type MqttOptions, type MqttSocket } from "../../lib/mqtt-socket.js";
