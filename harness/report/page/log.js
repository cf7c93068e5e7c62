// The section "Log" of report.html. The lines (merged_log/entries.py) are unpacked on first use, and only those around the visible ones
// are in the document. Their text is only ever assigned to textContent.
"use strict";
(() => {
  const MARGIN_ROWS = 200;  // drawn before and after the visible ones
  const MIN_MARGIN_ROWS = 80;  // more than fit on a screen
  const TYPING_PAUSE_MS = 150;
  const SOURCE_WIDTH = 12;
  const MAX_SOURCE_CHARS = 32;
  const HEAD = /^ *(\S+) (\S+)/;
  const FINDINGS = /\(finding ([\d, ]+)\)$/;
  const OWN = -1;  // in place of a node's position

  const [view, status, textInput, ownInput, secondInput] =
    ["lines", "status", "text", "own", "second"].map(name => document.getElementById(`log-${name}`));
  const nodeInputs = [...document.querySelectorAll("#log-filter [type=checkbox]")];
  const nodePositions = new Map(nodeInputs.map((input, position) => [input.value, position]));

  // A line is identified by its index in `lines`. A row is a position in `shown`.
  const lines = [], nodeOfLine = [], linesOfFinding = new Map();
  let shown = [];  // the lines that pass the filter
  let cited = [];  // the lines of the chosen finding
  let current = -1;  // the line that was jumped to
  let anchor = 0;  // the line that stays in view when the filter changes
  let firstRow = 0, drawnScrollTop = 0, loading, typing;

  function parseLine(index) {
    const [head, seconds, source] = HEAD.exec(lines[index]);
    const padding = Math.max(0, SOURCE_WIDTH - [...source].length);
    return { seconds, source, text: lines[index].slice(head.length + padding + 1) };
  }

  function addLine(line) {
    const source = HEAD.exec(line)[2];
    nodeOfLine.push(source.endsWith("]") ? OWN : nodePositions.get(source.slice(0, source.lastIndexOf(":"))));
    if (source === "[op]" || source === "[finding]" || source === "[fault]") {
      for (const number of FINDINGS.exec(line)?.[1].split(", ") ?? []) {
        if (!linesOfFinding.has(number)) linesOfFinding.set(number, []);
        linesOfFinding.get(number).push(lines.length);
      }
    }
    lines.push(line);
  }

  async function unpack(block) {
    const binary = atob(block), bytes = new Uint8Array(binary.length);
    for (let i = 0; i < binary.length; i++) bytes[i] = binary.charCodeAt(i);
    return new Response(new Response(bytes).body.pipeThrough(new DecompressionStream("deflate"))).text();
  }

  async function load() {
    status.textContent = "Unpacking…";
    await new Promise(resolve => setTimeout(resolve));
    for (const block of document.querySelectorAll(".log-block")) {
      (await unpack(block.textContent)).split("\n").slice(0, -1).forEach(addLine);
      block.remove();
    }
    const longest = Math.max("[primary]".length, ...nodeInputs.map(input => `${input.value}:${lines.length}`.length));
    view.style.setProperty("--source-width", `${Math.min(longest, MAX_SOURCE_CHARS) + 0.5}ch`);
    applyFilter();
  }

  function whenLoaded(action) {
    loading ??= load();
    loading.then(action, error => {
      status.textContent = `This browser cannot unpack the log (${error.message}). Read merged.log in the run folder.`;
    });
  }

  // Returns the first row whose line satisfies a condition that then holds for all later ones, or else the last row.
  function findRow(isReached) {
    let low = 0, high = shown.length - 1;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (isReached(shown[middle])) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  function buildRow(index) {
    const { seconds, source, text } = parseLine(index), row = document.createElement("div");
    const build = (tag, properties) => Object.assign(document.createElement(tag), properties);
    row.append(
      build("a", { textContent: seconds, href: "#log", tabIndex: -1, onclick: () => showInContext(index) }),
      build("span", { textContent: source, className: "source" }),
      build("span", { textContent: text, className: "text" }),
    );
    if (nodeOfLine[index] === OWN) {
      row.className = "own";
      row.dataset.kind = source.slice(1, -1);
    } else {
      row.style.setProperty("--hue", 210 + 137 * nodeOfLine[index]);  // the golden angle keeps any number of hues apart
    }
    row.classList.toggle("cited", cited.includes(index));
    row.classList.toggle("current", index === current);
    return row;
  }

  // Draws the rows around this one, and puts it `offset` pixels below the upper edge.
  function draw(row, offset = view.clientHeight / 2) {
    firstRow = Math.max(0, row - MARGIN_ROWS);
    view.replaceChildren(...shown.slice(firstRow, row + MARGIN_ROWS).map(buildRow));
    if (shown.length) view.scrollTop = view.children[row - firstRow].offsetTop - offset;
    drawnScrollTop = view.scrollTop;
  }

  function followScrolling() {
    if (view.scrollTop === drawnScrollTop || !shown.length) return;  // the user has not scrolled
    drawnScrollTop = NaN;
    const rows = [...view.children], middle = view.scrollTop + view.clientHeight / 2;
    const position = rows.findLastIndex(row => row.offsetTop <= middle);
    anchor = shown[firstRow + position];
    const needsEarlier = firstRow > 0 && position < MIN_MARGIN_ROWS;
    const needsLater = firstRow + rows.length < shown.length && rows.length - position < MIN_MARGIN_ROWS;
    if (needsEarlier || needsLater) draw(firstRow + position, rows[position].offsetTop - view.scrollTop);
  }

  function applyFilter() {
    const pattern = textInput.value && new RegExp(textInput.value.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), "i");
    const matches = index => !pattern || pattern.test(lines[index]);
    const isChosen = nodeInputs.map(input => input.checked), own = ownInput.value;
    const passes = index => {
      if (nodeOfLine[index] !== OWN) return isChosen[nodeOfLine[index]] && matches(index);
      return own === "all" || (own === "matching" && matches(index));
    };
    shown = [];
    for (let index = 0; index < lines.length; index++) if (passes(index)) shown.push(index);
    status.textContent = `${shown.length.toLocaleString("en")} of ${lines.length.toLocaleString("en")} lines`;
    draw(findRow(index => index >= anchor));
  }

  function showInContext(index) {
    textInput.value = "";
    ownInput.value = "all";
    for (const input of nodeInputs) input.checked = true;
    anchor = current = index;
    applyFilter();
  }

  function showSecond(second) {
    const getSecond = index => lines[index].trimStart().startsWith("?") ? Number.MAX_VALUE : parseFloat(lines[index]);
    const row = findRow(index => getSecond(index) >= second);
    anchor = current = shown[row] ?? anchor;
    draw(row);
  }

  // `source` names the node's line that shows the finding, if there is one.
  function showFinding(number, source) {
    cited = [...linesOfFinding.get(number) ?? []];
    let target = cited.find(index => parseLine(index).source === "[finding]") ?? 0;
    const nodeLine = source ? lines.findIndex((line, index) => index > target && HEAD.exec(line)[2] === source) : -1;
    if (nodeLine >= 0) {
      target = nodeLine;
      cited = [...cited, nodeLine].sort((a, b) => a - b);
    }
    for (const button of document.querySelectorAll("[data-log-step]")) button.hidden = cited.length < 2;
    showInContext(target);
    view.focus({ preventScroll: true });
  }

  function stepThroughFinding(direction) {
    const next = direction > 0 ? cited.find(index => index > current) : cited.findLast(index => index < current);
    anchor = current = next ?? cited.at(direction > 0 ? -1 : 0);
    const row = findRow(index => index >= current);
    if (shown[row] === current) draw(row);
    else showInContext(current);
  }

  new IntersectionObserver(changes => changes.some(change => change.isIntersecting) && whenLoaded()).observe(view);
  view.addEventListener("scroll", followScrolling);
  document.getElementById("log-filter").addEventListener("input", () => {
    clearTimeout(typing);
    typing = setTimeout(() => whenLoaded(applyFilter), TYPING_PAUSE_MS);
  });
  secondInput.addEventListener("input", () => secondInput.value && whenLoaded(() => showSecond(secondInput.valueAsNumber)));
  onClick("[data-log-second]", ({ dataset }) => whenLoaded(() => showSecond(+dataset.logSecond)));
  onClick("[data-log-step]", ({ dataset }) => stepThroughFinding(+dataset.logStep));
  onClick("[data-log-finding]", ({ dataset }) => {
    document.getElementById("log").scrollIntoView();
    whenLoaded(() => showFinding(dataset.logFinding, dataset.logSource));
  });
})();
