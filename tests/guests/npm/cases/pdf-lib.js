// pdf-lib: create a document
import { PDFDocument, StandardFonts } from "pdf-lib";

export default {
  async fetch() {
    const pdf = await PDFDocument.create({ updateMetadata: false });
    pdf.addPage().drawText("Invoice 42", { x: 50, y: 700, font: await pdf.embedFont(StandardFonts.TimesRoman) });
    return new Response(await pdf.saveAsBase64());
  },
};
