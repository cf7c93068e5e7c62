// The behaviour of a history's report.html: gives the plots the page's colours, and moves their shared x axis.
"use strict";
const TEXT_COLOURS = ["text_color", "label_text_color", "major_label_text_color", "axis_label_text_color"];
const getAxis = () => Bokeh.documents[0].get_model_by_name("time");

// Scrolls the table of costs to its worst row. The first rows are often harmless.
function showWorstCost() {
  const box = document.querySelector("#costs .scroll");
  if (!box) return;
  const row = box.querySelector("tbody").rows[box.dataset.worst];
  if (row.offsetTop + row.offsetHeight > box.clientHeight) box.scrollTop = row.offsetTop - box.querySelector("thead").offsetHeight;
}
showWorstCost();

// Gives each fault's bar the longest of its labels that fits, again after every zoom or change of width.
function labelFaults(plot, source) {
  if (!source) return;
  const axis = getAxis(), pen = document.createElement("canvas").getContext("2d");
  pen.font = "11px sans-serif";
  const fit = () => {
    const { left, right, labels } = source.data, x = left.map(each => Math.max(each, axis.start));
    const pixels = (plot.properties.inner_width.is_unset ? 0 : plot.inner_width) / (axis.end - axis.start);
    const fits = i => label => pen.measureText(label).width + 6 <= (Math.min(right[i], axis.end) - x[i]) * pixels;
    source.data = { ...source.data, x, text: labels.map((each, i) => each.split("\n").find(fits(i)) ?? "") };
  };
  for (const property of [axis.properties.start, axis.properties.end, plot.properties.inner_width]) property.change.connect(fit);
  fit();
}

function adaptPlots() {
  const plots = Bokeh.documents[0];
  if (!plots?.roots().length) return setTimeout(adaptPlots, 20);
  const models = [...plots.roots()[0].references()];
  const texts = models.flatMap(model => TEXT_COLOURS.filter(name => model[name] === "#808080").map(name => [model, name]));
  const paint = () => {
    const style = getComputedStyle(document.documentElement);
    for (const [model, name] of texts) model[name] = style.getPropertyValue(model.type === "Title" ? "--ink" : "--muted").trim();
  };
  paint();
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", paint);
  labelFaults(plots.get_model_by_name("faults"), plots.get_model_by_name("fault-labels"));
  labelFaults(plots.get_model_by_name("outages"), plots.get_model_by_name("outage-labels"));
  if (innerWidth > 700) return;
  for (const model of models) {  // on a narrow screen, labels would overlap or be cut off
    if (model.name === "names") model.visible = false;
    if (model.type === "Legend") model.ncols = model.items.some(item => item.label.value.length > 12) ? 2 : 4;
    if (model.below) model.below[0].ticker.desired_num_ticks = 3;
    if (model.type === "Title") model.text_font_size = "11px";
  }
}
adaptPlots();

function showRange(start, end) {
  const axis = getAxis(), [low, high] = axis.bounds, width = Math.min(end - start, high - low);
  start = Math.min(Math.max(start, low), high - width);
  axis.setv({ start, end: start + width });
}

onClick("[data-zoom], [data-move]", ({ dataset }) => {
  const { start, end } = getAxis(), middle = (start + end) / 2 + (+dataset.move || 0) * (end - start);
  const half = (end - start) / 2 * (+dataset.zoom || 1);
  showRange(middle - half, middle + half);
});
onClick("[data-reset]", () => showRange(...getAxis().bounds));
onClick("[data-ops]", ({ dataset }) => {
  const [first, last, begin, end] = dataset.ops.split(" ").map(Number), timed = getAxis().tags.includes("seconds");
  const [from, to] = timed ? [begin, end] : [first, last], margin = Math.max((to - from) / 5, timed ? 0.02 : 5);
  showRange(from - margin, to + margin);
  document.getElementById("timeline").scrollIntoView();
});
