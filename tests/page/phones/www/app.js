import { connect } from "./mesh.js";

globalThis.version = 1;
globalThis.mesh = await connect();
mesh.onstatus((status) => (globalThis.state = status));
mesh.watch("lines", new URLSearchParams(location.hash.slice(1)).get("seat") ?? "window", (rows) => (globalThis.lines = rows));
