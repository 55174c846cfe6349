// Shortcuts for common cases. ../build/patches.rs inserts this file into quickjs.c, whose internals it needs.
#define KEPT_SHAPES 1024

static JSShape *kept_shapes[KEPT_SHAPES];
// Whether one of them may have a prototype that is not frozen.
static bool keeps_young_prototype;

static bool has_young_prototype(JSShape *shape) { return shape && shape->proto && !JS_GC_FROZEN(shape->proto); }

// Keeps a new shape (hidden class) alive in place of the oldest. QuickJS mutates a shape in place while only one object
// uses it, so the next similar object would have to rebuild all its shapes.
static void keep_shape(JSRuntime *rt, JSShape *shape) {
    static uint32_t oldest;
    JSShape *evicted = kept_shapes[oldest % KEPT_SHAPES];
    kept_shapes[oldest++ % KEPT_SHAPES] = shape ? js_dup_shape(shape) : NULL;
    keeps_young_prototype |= has_young_prototype(shape);
    js_free_shape_null(rt, evicted);
}

// A shape holds its prototype, which may hold all objects of a request, so each garbage collection starts with this.
// Only a full collection looks at frozen prototypes.
static void release_shapes(JSRuntime *rt, bool is_full) {
    if (!is_full && !keeps_young_prototype) return;
    keeps_young_prototype = false;
    for (int i = 0; i < KEPT_SHAPES; i++) {
        JSShape *shape = kept_shapes[i];
        if (!is_full && !has_young_prototype(shape)) continue;
        kept_shapes[i] = NULL;
        js_free_shape_null(rt, shape);
    }
}

// `===`. Only numbers, strings and BigInts can be equal with different bits.
static inline bool strictly_equal(JSContext *ctx, JSValueConst left, JSValueConst right) {
    int tag = JS_VALUE_GET_TAG(right);
    if (tag == JS_TAG_UNDEFINED || tag == JS_TAG_NULL || tag == JS_TAG_OBJECT || tag == JS_TAG_BOOL ||
        tag == JS_TAG_SYMBOL || JS_VALUE_IS_BOTH_INT(left, right))
        return left == right;
    if (tag != JS_TAG_STRING || JS_VALUE_GET_TAG(left) != tag) return js_strict_eq(ctx, left, right);
    return left == right || js_string_eq(JS_VALUE_GET_STRING(left), JS_VALUE_GET_STRING(right));
}
