/** Prints the address of a name, as the JVM resolves it. */
public class Lookup {
    public static void main(String[] arguments) throws Exception {
        System.out.println(java.net.InetAddress.getByName(arguments[0]).getHostAddress());
    }
}
