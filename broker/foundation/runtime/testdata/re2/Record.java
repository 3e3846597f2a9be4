import com.google.re2j.Pattern;
import com.google.re2j.PatternSyntaxException;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Random;
import java.util.Set;

/**
 * Records what RE2/J makes of chosen and random expressions. The jar is in Kafka's libs directory.
 *
 * <pre>java -Dfile.encoding=UTF-8 -cp re2j-1.8.jar Record.java 600 > re2j-1.8.tsv</pre>
 */
final class Record {
    private static final String[] INPUTS =
        " a b A aa ab aB abc a.c - . _ 1 a1 a- & [ ] { a{ a{,2} < é É α ٣ \\n a\\nb orders.eu-1 orders-1_2".split(" ");
    private static final String[] CHOSEN = """
        orders\\..* orders\\.[\\w.-]{1,249} orders\\.[\\w-.]+ orders[\\d-_]+ \\p{L}+ \\pL\\pN \\PL \\p{^L} \\P{^Lu} \\p{Greek}
        \\p{greek} \\p{Alpha} \\p{IsLatin} \\p{Letter} \\p{Any} \\p{Zl} \\p{Cs} \\p{Yi} \\p{ \\p a.c|b (?i)ABC (?i)é (?i)[^a]
        a(?i)b (?i:a)b ((?i)a)b (?i)a|b (?i-i)a (?ii)a (?) (?-) (?i-:a) (?x)a (?u)a (?U)a+ (?s). (?m)a$\\n^b a$\\n^b
        \\Qa.c\\E \\Qa.c \\Qab\\E? a\\Q\\E+ [\\Qa\\E] \\E [a&&b] [a~~b] [+--] [a--b] [a[b]] [[] []] [^]] [] [a-] [-a] [a-b-c]
        [b-a] [a-\\d] [[:alpha:]] [[:^alpha:]] [[:word:]-] [[:other:]] [:alpha:] [[:] [^\\w\\W] [\\b] a{ a{,2} a{01} { {1}
        a{2} a{1,} a{2,1} a{1000} a{1001} a{1,2,3} a{99999999999} a** a*+ a+? a??? a{1}{2} a+(?i)? * |* (*) ^* ( ) a)(b
        a)|(b (?P<1>a) (?<n>a) (?P<n>a)(?P<n>b) (?P<>a) (?P<a.b>a) (?=a) (?!a) (?<=a) (?>a) (a)\\1 \\141 \\0 \\8 \\55
        \\x61 \\x6 \\x{61} \\x{} \\x{+61} \\x{110000} \\< \\_ \\é \\e \\h \\C \\Z \\Aa\\z \\ba\\B. \\bé \\d \\w \\S \\
        """.strip().split("\\s+");
    private static final String[] TOKENS = """
        a a a b A 1 é . . - - _ & , : [ [ [^ ] ] ] ( (?: (?i: ) ) (?i) (?s) (?m) | | * + ? { } {2} {0,1} ^ $
        \\w \\W \\d \\s \\b \\. \\- \\n \\pL \\Q \\E \\ [:alpha:] a-c
        """.strip().split("\\s+");

    public static void main(String[] arguments) {
        Set<String> expressions = new LinkedHashSet<>(List.of(CHOSEN));
        Random random = new Random(1);
        while (expressions.size() < Integer.parseInt(arguments[0])) {
            StringBuilder text = new StringBuilder();
            random.ints(1 + random.nextInt(5), 0, TOKENS.length).forEach(index -> text.append(TOKENS[index]));
            expressions.add(random.nextInt(3) == 0 ? "[" + text + "]" : text.toString());
        }
        System.out.println(String.join("\t", INPUTS));
        expressions.forEach(text -> System.out.println(text + "\t" + results(text)));
    }

    private static String results(String text) {
        try {
            Pattern pattern = Pattern.compile(text);
            StringBuilder digits = new StringBuilder();
            for (String input : INPUTS) {
                digits.append(pattern.matcher(input.replace("\\n", "\n")).matches() ? '1' : '0');
            }
            return digits.toString();
        } catch (PatternSyntaxException error) {
            return "invalid";
        }
    }
}
