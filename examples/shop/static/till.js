// Shows the views that the server streams, and sends sales and deliveries.

const DELIVERY_COUNT = 5;
const RETRY_PAUSE_MS = 1_000;
const RETRY_FOR_MS = 300_000; // well within the ten minutes for which a node remembers an id

const element = (id) => document.getElementById(id);
const money = (cents) => (cents / 100).toLocaleString("en", { style: "currency", currency: "EUR" });

function say(text, className = "") {
  Object.assign(element("message"), { textContent: text, className });
}

/** Repeats a request with the same id until its outcome is known. */
async function send(collection, body, success) {
  const url = `${collection}/${crypto.randomUUID()}`;
  const request = { method: "PUT", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  const deadline = Date.now() + RETRY_FOR_MS;
  say("Waiting…");
  while (Date.now() < deadline) {
    const response = await fetch(url, request).catch(() => null);
    if (response?.ok) return say(success, "good");
    if (response && response.status < 500) return say((await response.json()).message ?? "Invalid request.", "bad");
    await new Promise((resolve) => setTimeout(resolve, RETRY_PAUSE_MS));
  }
  say("No response. Check the orders and the stock before you try again.", "bad");
}

function addRow(table, ...texts) {
  const row = table.insertRow();
  for (const text of texts) row.insertCell().textContent = text;
  return row;
}

function button(textContent, ariaLabel, onclick) {
  return Object.assign(document.createElement("button"), { textContent, ariaLabel, onclick });
}

function addProduct(product, cents) {
  const sell = () => send("sales", { product, card: element("card").value }, `Sold one ${product}.`);
  const deliver = () => send("deliveries", { product, count: DELIVERY_COUNT }, `Delivered ${product}.`);
  const row = addRow(element("products"), product, money(cents), "");
  row.id = `product-${product}`;
  row.insertCell().append(
    button(`+${DELIVERY_COUNT}`, `Deliver +${DELIVERY_COUNT} ${product}`, deliver),
    button("Sell", `Sell ${product}`, sell),
  );
  return row;
}

function show(view) {
  element("name").textContent = view.till;
  element("stale").hidden = view.is_connected;

  for (const { name, cents, left } of view.products) {
    // Rows are reused, so that an update does not replace a button during a click.
    const row = element(`product-${name}`) ?? addProduct(name, cents);
    row.cells[2].textContent = `${left} left`;
  }

  element("orders").replaceChildren();
  for (const { product, till, status } of view.orders) addRow(element("orders"), product, till, status).className = status;
  if (view.orders.length === 0) addRow(element("orders"), "None yet");

  element("takings").replaceChildren();
  const reports = Object.entries(view.books.reports).sort().reverse();
  for (const [day, { orders, cents }] of [["Today", view.books.today], ...reports]) {
    addRow(element("takings"), day, `${orders} paid`, money(cents));
  }
}

let events;

/** Follows the server while the page is visible. A browser has only six connections to a server for all its tabs. */
function follow() {
  events?.close();
  if (document.hidden) return;
  events = new EventSource("events");
  events.onmessage = (event) => show(JSON.parse(event.data));
  events.onerror = () => (element("stale").hidden = false); // EventSource reconnects by itself
}

document.addEventListener("visibilitychange", follow);
follow();
